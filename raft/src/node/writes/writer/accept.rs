//! Submits the releases that the leader has accepted, and orders reads after them.

use std::time::Duration;

use evermind_lock::command::Action;
use evermind_lock::table::Acceptable;
use tokio::time::{Instant, timeout};

use super::{LEADER_WAIT_MAX, Submitted, Writer};
use crate::api::NodeError;
use crate::node::writes::write_limits::Admitted;

/// The time for which a release waits for another command, with which it can share a disk sync.
/// Without it, the same client's next acquire would wait for the release's sync, and then its own.
const HOLD_MAX: Duration = Duration::from_millis(2);

impl Writer {
    /// Submits a release, to be proposed before every command that reaches this node later. Unless
    /// it has a waiter, it is held until such a command arrives, for at most [`HOLD_MAX`].
    ///
    /// # Errors
    /// See [`Self::submit`].
    pub(crate) fn accept(
        &self,
        release: Action,
        acceptable: Acceptable,
        admitted: Admitted,
    ) -> Result<Submitted, NodeError> {
        let held_until = Instant::now() + HOLD_MAX;
        let submitted = self.open(release, admitted, Duration::ZERO, None, |operations, id| {
            operations.accept(id.sequence, held_until);
        })?;
        evermind_lock::mutant!(ReleaseHeldWithWaiter: let acceptable = Acceptable { has_waiter: false });
        evermind_lock::mutant!(ReleaseNeverHeld: self.propose(submitted.id));
        if acceptable.has_waiter {
            self.propose(submitted.id);
        } else {
            self.held.notify_one();
        }
        Ok(submitted)
    }

    /// Ends the hold of the accepted releases; `None` if none is open. The future resolves when they
    /// have finished, or with `None` after [`LEADER_WAIT_MAX`].
    pub(crate) fn flush_accepted(&self) -> Option<impl Future<Output = Option<()>>> {
        evermind_lock::mutant!(ReadSkipsAccepted: return None);
        let (newest, finished) = self.lock().after_accepted()?;
        self.propose(newest);
        Some(async { timeout(LEADER_WAIT_MAX, finished).await.ok()?.ok() })
    }
}
