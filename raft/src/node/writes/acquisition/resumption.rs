//! Resumes a wait that the cluster dropped although its client is still connected.

use std::time::Duration;

use evermind_lock::command::{Acquire, Resume};
use evermind_lock::limits::IDEMPOTENCY_MS;
use evermind_lock::metering::retries;
use evermind_lock::outcome::{Decision, HeldReason, Outcome, Refusal};

use crate::api::NodeError;
use crate::node::writes::operations::Answer;

/// Time after its arrival in which a request with an `Idempotency-Key` may be sent or resumed.
///
/// The table recognises a repetition for [`IDEMPOTENCY_MS`] after the first decision. A client may
/// repeat a request on another node as soon as it has sent it here, so this node's copy must reach
/// the log before that decision can be dropped; otherwise it would take effect a second time. Of
/// the 20 s that are left, 10 are for a body that arrives slowly: the limit counts from its end,
/// and the repetition may be decided once its head was sent. The others cover the time between the
/// last check of this limit (`Operations::send`) and the log:
///
/// 1. *This machine is suspended.* The limit is on a clock that counts suspended time
///    ([`Clocks::since_boot`](crate::node::Clocks::since_boot)), and is checked at every sending,
///    not only at the first.
/// 2. *The command is in the buffers of a connection*, because this machine is suspended, cut off
///    from the leader, or on a slow link. The leader rejects a command that was in transit for more
///    than 8 s ([`PeerConfig::forward_idle`](crate::peer::PeerConfig::forward_idle)).
/// 3. *The command is in a leader that is suspended*, as its own or as another node's. The leader
///    proposes it in its old term. If the others decided anything meanwhile, they did so in a newer
///    term, and an entry of the old one can no longer be committed (Raft paper, section 5.4). If
///    they did not, no repetition was decided either, and cluster time was stopped.
pub(super) const SEND_IDEMPOTENT_WITHIN: Duration = Duration::from_millis(IDEMPOTENCY_MS - 20_000);

/// The original request of a waiting acquire.
pub(super) struct Resumable {
    pub(super) acquire: Acquire,
    /// Arrival time, by [`Clocks::since_boot`](crate::node::Clocks::since_boot).
    pub(super) since: Duration,
}

impl Resumable {
    /// Returns the command that resumes a wait for the rest of its window, and that rest. `waited`
    /// is the time since the request came.
    ///
    /// A node that is suspended or cut off for longer than a queue position is kept is considered
    /// dead, and its waits end. The clients that are still connected to it resume theirs.
    ///
    /// `None` if `answer` is something else, if the window has passed, or if the request may have
    /// taken effect already.
    pub(super) fn resume(&self, answer: &Answer, waited: Duration) -> Option<(Resume, Duration)> {
        let window = Duration::from_millis(self.acquire.window_ms);
        let rest = window.checked_sub(waited).filter(|rest| !rest.is_zero())?;
        let is_idempotent = self.acquire.idempotency.is_some();
        if is_idempotent && waited >= SEND_IDEMPOTENT_WITHIN {
            return None;
        }
        let waited_ms = u64::try_from(waited.as_millis()).unwrap_or(u64::MAX);
        let attempts = match answer {
            Ok(Decision {
                outcome:
                    Outcome::Refused(Refusal::LockHeld {
                        reason: HeldReason::Detached,
                        attempts,
                        ..
                    }),
                ..
            }) => *attempts,
            // The end of the wait was in a snapshot. The idempotency key will tell whether the lock
            // was granted or released. Without one this is unknown, and a wait that its client has
            // released must not start again. The charge is unknown too: assume what polling would
            // have cost so far.
            Err(NodeError::Unknown) if is_idempotent => {
                let Acquire {
                    retry_attempts,
                    window_ms,
                    ..
                } = self.acquire;
                self.acquire.claim.keys.count()
                    * (1 + retries(waited_ms, retry_attempts, window_ms))
            }
            _ => return None,
        };
        let resume = Resume {
            acquire: self.acquire.clone(),
            waited_ms,
            attempts,
        };
        Some((resume, rest))
    }
}
