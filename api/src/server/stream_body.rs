//! A streaming response body.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::body::Body;
use bytes::Bytes;
use http_body::{Frame, SizeHint};

use super::connection_phase::ConnectionPhase;
use crate::admission::slots::Slot;

/// A streaming response body. Marks its connection as busy until the stream closes, so that the
/// idle timeout does not apply between chunks.
pub(crate) struct StreamBody {
    body: Body,
    phase: Arc<ConnectionPhase>,
    slot: Arc<Slot>,
}

impl StreamBody {
    pub(crate) fn new(body: Body, phase: Arc<ConnectionPhase>, slot: Arc<Slot>) -> Self {
        phase.begin_stream();
        Self { body, phase, slot }
    }
}

impl http_body::Body for StreamBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(cx)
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
        self.phase.end_stream();
        self.slot.end_request(false);
    }
}
