//! Tracks whether an acquire's response reached the socket. If it did not, the lock is released.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use parking_lot::Mutex;

use crate::backend::PendingAcquire;

/// A response extension that holds a grant that the client waited for. The connection's task takes
/// the grant, and marks it as delivered once the whole response is written to the socket. If
/// the head precedes the outcome, the extension is empty until the body has the outcome.
#[derive(Debug, Clone, Default)]
pub(crate) struct WaitedGrant(Arc<Mutex<Option<UndeliveredGrant>>>);

impl WaitedGrant {
    pub(crate) fn new(pending: impl PendingAcquire) -> Self {
        let grant = UndeliveredGrant(Box::new(pending));
        Self(Arc::new(Mutex::new(Some(grant))))
    }

    /// Takes over the grant of `other`.
    pub(crate) fn take_from(&self, other: &Self) {
        *self.0.lock() = other.take();
    }

    pub(crate) fn take(&self) -> Option<UndeliveredGrant> {
        self.0.lock().take()
    }
}

/// A grant whose response is not written yet. Dropping it releases the lock.
pub(crate) struct UndeliveredGrant(Box<dyn Deliver>);

impl UndeliveredGrant {
    pub(crate) fn delivered(self) {
        self.0.delivered();
    }
}

impl fmt::Debug for UndeliveredGrant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("UndeliveredGrant")
    }
}

trait Deliver: Send {
    fn delivered(self: Box<Self>);
}

impl<P: PendingAcquire> Deliver for P {
    fn delivered(self: Box<Self>) {
        PendingAcquire::delivered(*self);
    }
}

/// A response body that calls `delivered` when hyper takes its data for writing. If the response is
/// never written, `delivered` is dropped, and with it the acquires that it owns.
pub(crate) struct DeliveryBody<F> {
    response: Option<(Bytes, F)>,
}

impl<F> DeliveryBody<F> {
    pub(crate) fn new(bytes: Bytes, delivered: F) -> Self {
        Self {
            response: Some((bytes, delivered)),
        }
    }
}

// No field is ever pinned.
impl<F> Unpin for DeliveryBody<F> {}

impl<F: FnOnce()> Body for DeliveryBody<F> {
    type Data = Bytes;
    type Error = std::convert::Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        Poll::Ready(self.response.take().map(|(bytes, delivered)| {
            delivered();
            Ok(Frame::data(bytes))
        }))
    }

    fn is_end_stream(&self) -> bool {
        self.response.is_none()
    }

    fn size_hint(&self) -> SizeHint {
        let length = self.response.as_ref().map_or(0, |(bytes, _)| bytes.len());
        SizeHint::with_exact(length as u64)
    }
}
