//! Tracks whether the node has accepted all releases of a request.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The extension of a request that has `Prefer: respond-async`. It counts the releases that the
/// node has yet to accept. Only the task of the connection uses it.
#[derive(Clone)]
pub(crate) struct Acceptance(Arc<AtomicUsize>);

impl Acceptance {
    /// Expects one release.
    pub(crate) fn new() -> Self {
        Self(Arc::new(AtomicUsize::new(1)))
    }

    /// Expects the `count` releases of a batch instead.
    pub(crate) fn expect(&self, count: usize) {
        self.0.store(count, Ordering::Relaxed);
    }

    pub(crate) fn accept_one(&self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.0.load(Ordering::Relaxed) == 0
    }
}
