//! The counters behind a node's metrics.

use std::sync::atomic::{AtomicU64, Ordering};

use evermind_lock::lock_event::{LockChange, LockEvent};

/// Counters since the node started. Only the leader counts lock events, so the sum over all nodes
/// is correct.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) grants: AtomicU64,
    pub(crate) releases: AtomicU64,
    pub(crate) accepted_releases: AtomicU64,
    pub(crate) expiries: AtomicU64,
    pub(crate) forced_releases: AtomicU64,
}

impl Counters {
    pub(crate) fn count(&self, events: &[(u64, LockEvent)]) {
        for (_, event) in events {
            let counter = match event.change {
                LockChange::Granted(..) => &self.grants,
                LockChange::Released(_) => &self.releases,
                LockChange::Expired(_) => &self.expiries,
                LockChange::ForceReleased(_) => &self.forced_releases,
                LockChange::Queued(_)
                | LockChange::WaitEnded(..)
                | LockChange::Extended(_)
                | LockChange::DelayEnded(_)
                | LockChange::Downgraded(_)
                | LockChange::LimitChanged(_)
                | LockChange::SessionEnded(_)
                | LockChange::Frozen
                | LockChange::Unfrozen(_)
                | LockChange::ReleaseDeferred(_)
                | LockChange::Admitted(_)
                | LockChange::Finished(_)
                | LockChange::Used(_) => continue,
            };
            counter.fetch_add(1, Ordering::Relaxed);
        }
    }
}
