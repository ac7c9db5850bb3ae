//! Requeues an acquire that was dropped from a lock's queue while its client was still connected.

use std::time::Duration;

use evermind_lock::command::{Acquire, Resume};
use evermind_lock::details::DetailedDecision;
use evermind_lock::limits::IDEMPOTENCY_MS;
use evermind_lock::metering::retries;
use evermind_lock::outcome::{HeldReason, Outcome, Refusal};

use crate::api::NodeError;
use crate::node::writes::operations::Answer;

/// Time after its arrival in which a request with an `Idempotency-Key` may be sent or resumed.
///
/// The table deduplicates for [`IDEMPOTENCY_MS`] after the first decision. A client may retry on
/// another node at any time, so this node's copy must reach the log within that period, or it would
/// take effect twice. This limit leaves a margin of 20 s: 10 s for a slow request body, and 10 s
/// for the delays between `Operations::send` and the log:
///
/// 1. *This machine is suspended.* The limit is checked at every send, on a clock that counts
///    suspended time ([`Clocks::since_boot`](crate::node::Clocks::since_boot)).
/// 2. *The command is delayed in the network.* The leader rejects it after 8 s in transit
///    ([`PeerConfig::forward_idle`](crate::peer::PeerConfig::forward_idle)).
/// 3. *The leader is suspended.* If the other nodes decided anything meanwhile, they did so in a
///    newer term, and the old term's entry cannot commit (Raft paper, section 5.4). Otherwise no
///    retry was decided either, and cluster time stood still.
pub(super) const IDEMPOTENT_SEND_WINDOW: Duration = Duration::from_millis(IDEMPOTENCY_MS - 20_000);

/// A copy of a waiting acquire request, kept to requeue it if the leader wrongly considers this
/// node dead and drops the request.
pub(super) struct Resumable {
    pub(super) acquire: Acquire,
    /// Arrival time, by [`Clocks::since_boot`](crate::node::Clocks::since_boot).
    pub(super) since: Duration,
}

impl Resumable {
    /// Requeues an acquire that the leader dropped because this node seemed dead. Returns the
    /// command to submit and the remaining wait time. `waited` is the time since the request
    /// arrived. Returns `None` if `answer` reports anything other than such a drop, if the wait has
    /// timed out, or if the request may already have taken effect.
    pub(super) fn resume(&self, answer: &Answer, waited: Duration) -> Option<(Resume, Duration)> {
        let window = Duration::from_millis(self.acquire.window_ms);
        let rest = window.checked_sub(waited).filter(|rest| !rest.is_zero())?;
        let is_idempotent = self.acquire.idempotency.is_some();
        if is_idempotent && waited >= IDEMPOTENT_SEND_WINDOW {
            return None;
        }
        let waited_ms = u64::try_from(waited.as_millis()).unwrap_or(u64::MAX);
        let attempts = match answer {
            Ok(DetailedDecision {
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
                self.acquire.claim.granted_count()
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

/// Returns `true` if a wait had an unknown outcome (`before`), and its resubmission was refused
/// because of its API key (`answer`). The API key is checked before the idempotency key, so this
/// refusal does not tell whether the wait was granted.
pub(super) fn hides_unknown(answer: &Answer, before: Option<&Answer>) -> bool {
    let is_key_refused = matches!(
        answer,
        Ok(DetailedDecision {
            outcome: Outcome::Refused(
                Refusal::Unauthorized | Refusal::LicenceInactive | Refusal::KeyExpired
            ),
            ..
        })
    );
    is_key_refused && matches!(before, Some(Err(NodeError::Unknown)))
}
