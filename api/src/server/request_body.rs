//! A request body that reports when it has been read to its end.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;

use super::connection_phase::ConnectionPhase;

pub(crate) struct RequestBody {
    body: Incoming,
    phase: Arc<ConnectionPhase>,
}

impl RequestBody {
    pub(crate) fn new(body: Incoming, phase: Arc<ConnectionPhase>) -> Self {
        if body.is_end_stream() {
            phase.request_read();
        }
        Self { body, phase }
    }
}

impl Drop for RequestBody {
    /// Discards the data that has already arrived, so that a refusal need not close the connection.
    fn drop(&mut self) {
        let mut cx = Context::from_waker(Waker::noop());
        while self.size_hint().lower() > 0 {
            let Poll::Ready(Some(Ok(_))) = Pin::new(&mut *self).poll_frame(&mut cx) else {
                return;
            };
        }
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        if frame.is_none() || self.body.is_end_stream() {
            self.phase.request_read();
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
