//! Limits the work that one identity's batches do between two turns of the other connections.
//!
//! The scheduler gives each ready connection one turn, and a batch costs up to 256 times as much as
//! a single request. Without this limit, a tenant with 300 connections would delay every other
//! request by the time for 76,800 operations.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use evermind_lock::names::IdentityId;
use evermind_protocol::{BATCH_OPERATIONS_MAX, Code};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::yield_now;
use tokio::time::timeout;

use crate::contract::problem::Problem;

/// The longest wait of a batch behind the other batches of its identity. A batch waits twice, and
/// the project's clients give up on it after 2 s.
const WAIT_MAX: Duration = Duration::from_millis(500);

/// The remaining budget of each identity in this round of the scheduler, in operations. Bounded by
/// the number of licences.
#[derive(Default)]
pub(crate) struct BatchTurns(Mutex<HashMap<IdentityId, Arc<Semaphore>>>);

impl BatchTurns {
    /// Waits until `identity` may do the work of `operations` operations, which counts as at most
    /// one full batch. Returns at once if the identity has budget left. Fails with 429 after
    /// [`WAIT_MAX`].
    pub(crate) async fn take(
        &self,
        identity: &IdentityId,
        operations: usize,
    ) -> Result<(), Problem> {
        let new = || Arc::new(Semaphore::new(BATCH_OPERATIONS_MAX));
        let budget = Arc::clone(self.0.lock().entry(identity.clone()).or_insert_with(new));
        let cost = u32::try_from(operations.min(BATCH_OPERATIONS_MAX)).expect("at most 256");
        let Ok(taken) = timeout(WAIT_MAX, budget.acquire_many_owned(cost)).await else {
            return Err(Problem::new(
                Code::RateLimited,
                "this identity sends batches faster than this node can start them: send fewer at once, or use another node",
            ));
        };
        // The budget returns after the other ready tasks have run. The batch does not wait for that.
        tokio::spawn(async move {
            yield_now().await;
            drop(taken);
        });
        Ok(())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn an_identity_starts_one_full_batch_before_the_other_tasks_have_a_turn() {
        let [busy, other] = ["busy", "other"].map(|name| IdentityId::new(name).unwrap());
        let turns = BatchTurns::default();
        let is_immediate = |identity, count| turns.take(identity, count).now_or_never().is_some();
        assert!(is_immediate(&busy, 200) && is_immediate(&busy, 56));
        assert!(!is_immediate(&busy, 1));
        assert!(is_immediate(&other, 256));
        assert!(turns.take(&busy, 1_000).await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_batch_without_a_turn_is_refused() {
        let (turns, identity) = (BatchTurns::default(), IdentityId::new("busy").unwrap());
        (turns.0.lock()).insert(identity.clone(), Arc::new(Semaphore::new(0)));
        let refusal = turns.take(&identity, 1).await.unwrap_err();
        assert_eq!(refusal.code(), Code::RateLimited);
    }
}
