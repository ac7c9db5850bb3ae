//! The readiness and the shutdown of a node, as the HTTP server sees them.

use tokio::sync::watch;

use crate::backend::{Backend, Condition};
use crate::request::state::AppState;

/// Reports readiness and drives the shutdown, without naming the type of the backend.
pub(crate) trait Lifecycle: Send + Sync {
    /// Fails every waiting acquire with 503, for shutdown.
    fn end_waits(&self);

    fn end_streams(&self);

    fn is_stopping(&self) -> bool;

    /// Returns `true` if this node keeps up with a leader, and so would learn of a grant.
    fn is_current(&self) -> bool;

    /// Returns `true` if clients should send their requests to this node.
    fn is_preferred(&self) -> bool;

    fn queued_batches(&self) -> &watch::Sender<()>;
}

impl<B: Backend> Lifecycle for AppState<B> {
    fn is_stopping(&self) -> bool {
        self.streams_end.is_reached()
    }

    fn is_current(&self) -> bool {
        self.backend.is(Condition::Ready) && !self.is_stopping()
    }

    fn is_preferred(&self) -> bool {
        self.backend.is(Condition::Preferred) && !self.is_stopping()
    }

    fn end_waits(&self) {
        self.waits_end.reach();
    }

    fn end_streams(&self) {
        self.streams_end.reach();
    }

    fn queued_batches(&self) -> &watch::Sender<()> {
        &self.queued_batches
    }
}
