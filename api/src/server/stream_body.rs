//! A streaming response body.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::body::Body;
use bytes::Bytes;
use http_body::{Frame, SizeHint};

use super::connection_phase::ConnectionPhase;
use crate::admission::slots::Slot;
use crate::routes::delivery::WaitedGrant;

/// A streaming response body. Marks its connection as busy until the stream closes, so that the
/// idle timeout does not apply between chunks.
pub(crate) struct StreamBody {
    body: Body,
    phase: Arc<ConnectionPhase>,
    slot: Arc<Slot>,
    /// Has a grant from the moment at which the body reports it.
    grant: Option<WaitedGrant>,
}

impl StreamBody {
    pub(crate) fn new(
        body: Body,
        phase: Arc<ConnectionPhase>,
        slot: Arc<Slot>,
        grant: Option<WaitedGrant>,
    ) -> Self {
        phase.begin_stream();
        Self {
            body,
            phase,
            slot,
            grant,
        }
    }
}

impl http_body::Body for StreamBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(cx);
        if let Some(grant) = self.grant.as_ref().and_then(WaitedGrant::take) {
            self.phase.report_grant(grant);
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for StreamBody {
    fn drop(&mut self) {
        self.phase.begin_response();
        self.slot.end_request(false);
    }
}
