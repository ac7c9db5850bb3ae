//! Limits how many operations a leader has in consensus at once, its own and forwarded ones, so
//! that the others form batches.
//!
//! While the limit is reached, new operations wait and then go together: one append, one sync per
//! disk, one frame per follower and one wake-up per task serve the whole batch. Below the limit
//! operations go one by one, because a batch would delay each of them and save little.
//!
//! The limit delays an operation by one sweep of the proposer at most, which sends everything that
//! is due. If a commit takes longer than that, the sweeps form the batches.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::Notify;

/// Number of uncommitted proposals at which the leader holds back new operations to batch them. A
/// lower limit slows workloads with few clients.
const INFLIGHT_MAX: usize = 24;

#[derive(Default)]
pub(crate) struct InflightLimit {
    inflight: AtomicUsize,
    freed: Notify,
}

/// Counts one operation as in flight. Dropped when Raft reports the operation's result.
pub(crate) struct InflightPermit(Arc<InflightLimit>);

impl InflightLimit {
    /// Counts one more operation as in flight, even above the limit, so that a batch is not split.
    pub(crate) fn enter(self: &Arc<Self>) -> InflightPermit {
        self.inflight.fetch_add(1, Ordering::Relaxed);
        InflightPermit(Arc::clone(self))
    }

    pub(crate) fn is_reached(&self) -> bool {
        self.inflight.load(Ordering::Acquire) >= INFLIGHT_MAX
    }

    /// Waits until the number of in-flight operations drops below the limit.
    pub(crate) async fn freed(&self) {
        self.freed.notified().await;
    }
}

impl Drop for InflightPermit {
    fn drop(&mut self) {
        if self.0.inflight.fetch_sub(1, Ordering::AcqRel) == INFLIGHT_MAX {
            self.0.freed.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_next_batch_waits_until_the_count_is_below_the_limit() {
        let limit = Arc::new(InflightLimit::default());
        let mut permits: Vec<_> = (1..INFLIGHT_MAX).map(|_| limit.enter()).collect();
        assert!(!limit.is_reached());
        // A batch is sent as a whole, regardless of its size.
        permits.extend((0..10).map(|_| limit.enter()));
        assert!(limit.is_reached());
        let left = permits.split_off(10);
        drop(left);
        assert!(!limit.is_reached());
        limit.freed().await;
    }
}
