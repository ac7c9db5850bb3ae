//! The signs that a node has an acquire in the lock's queue: the head of its 202, and then spaces.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A flag that the transport sets and the call clears. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Heartbeats(Arc<AtomicBool>);

impl Heartbeats {
    pub(super) fn record(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    pub(crate) fn has_new(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    /// Returns `true` if a heartbeat has arrived since the previous call.
    pub(crate) fn take_new(&self) -> bool {
        self.0.swap(false, Ordering::Relaxed)
    }
}
