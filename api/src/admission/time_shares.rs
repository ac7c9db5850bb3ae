//! Limits the time that a node spends on large reads: event streams, listings and statistics.
//!
//! Their responses are built on the threads that also serve lock operations and heartbeats. The
//! work is split into short steps, and an identity that exceeds its share waits before its next
//! step, however many requests it has open.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use evermind_lock::names::IdentityId;
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep_until};

/// One identity gets 25 % of one thread.
const IDENTITY_DIVISOR: u32 = 4;
/// All identities together get 50 % of one thread.
const NODE_DIVISOR: u32 = 2;
/// Steps run without a pause until they are this far ahead of their share. Timers have a
/// resolution of 1 ms, so a pause after every step would waste most of the share.
const AHEAD_MAX: Duration = Duration::from_millis(8);
/// Charged for each step in addition: its result is written to a socket afterwards.
const WRITE_COST: Duration = Duration::from_micros(20);
/// A step that takes longer was interrupted, for example by a pause of the process.
const STEP_COST_MAX: Duration = Duration::from_millis(50);

/// The time shares of all identities on one node.
pub(crate) struct TimeShares {
    node: Pacer,
    /// `None` is the operator. Bounded by the number of licences.
    identities: parking_lot::Mutex<HashMap<Option<IdentityId>, Arc<Pacer>>>,
}

/// A FIFO queue of steps, and the time at which the earlier steps are paid for.
struct Pacer(Mutex<Instant>);

impl TimeShares {
    pub(crate) fn new() -> Self {
        Self {
            node: Pacer::new(),
            identities: parking_lot::Mutex::default(),
        }
    }

    /// Runs one step for an identity, or for the operator, once its share allows it. Cancel-safe.
    pub(crate) async fn run<T>(
        &self,
        identity: Option<&IdentityId>,
        step: impl FnOnce() -> T,
    ) -> T {
        let own = {
            let mut identities = self.identities.lock();
            let own = identities.entry(identity.cloned());
            Arc::clone(own.or_insert_with(|| Arc::new(Pacer::new())))
        };
        // An identity has at most one step in the node's queue, so identities take turns.
        let mut own_paid_at = own.wait().await;
        let mut node_paid_at = self.node.wait().await;
        // The runtime's clock, which stands still during a step in the simulator.
        let began = Instant::now();
        let result = step();
        let cost = began.elapsed().min(STEP_COST_MAX) + WRITE_COST;
        *own_paid_at = began.max(*own_paid_at) + cost * IDENTITY_DIVISOR;
        *node_paid_at = began.max(*node_paid_at) + cost * NODE_DIVISOR;
        result
    }
}

impl Pacer {
    fn new() -> Self {
        Self(Mutex::new(Instant::now()))
    }

    async fn wait(&self) -> MutexGuard<'_, Instant> {
        let paid_at = self.0.lock().await;
        if *paid_at > Instant::now() + AHEAD_MAX {
            sleep_until(*paid_at - AHEAD_MAX).await;
        }
        paid_at
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use std::cell::Cell;

    use futures_util::future::join_all;

    use super::*;

    const STEP: Duration = Duration::from_millis(2);

    /// Runs one step for each name at once. Returns the time until all are done.
    async fn elapsed(names: impl Iterator<Item = String>) -> Duration {
        let (shares, began) = (&TimeShares::new(), Instant::now());
        let step = |name: String| async move {
            let identity = IdentityId::new(&name).unwrap();
            (shares.run(Some(&identity), || std::thread::sleep(STEP))).await;
        };
        join_all(names.map(step)).await;
        began.elapsed()
    }

    #[tokio::test]
    async fn an_identity_and_all_identities_have_a_bounded_share() {
        // The last step is not paid for yet.
        let one = elapsed((0..21).map(|_| "one".to_owned())).await;
        assert!(one + AHEAD_MAX >= 20 * STEP * 4, "{one:?}");
        let many = elapsed((0..21).map(|number| format!("id-{number}"))).await;
        assert!(many + AHEAD_MAX >= 20 * STEP * 2, "{many:?}");
    }

    #[tokio::test]
    async fn another_identity_does_not_wait_for_the_backlog() {
        let [busy, other] = ["busy", "other"].map(|name| IdentityId::new(name).unwrap());
        let (shares, done) = (TimeShares::new(), Cell::new(0));
        let step = || {
            std::thread::sleep(STEP);
            done.set(done.get() + 1);
        };
        let backlog = join_all((0..25).map(|_| shares.run(Some(&busy), step)));
        let (_, done_before) =
            tokio::join!(biased; backlog, shares.run(Some(&other), || done.get()));
        assert!(done_before < 10, "{done_before}");
    }
}
