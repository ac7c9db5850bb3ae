//! The requests of an acquire that waits. See "Waiting" in `docs/internals/client-protocol.md`.

use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize;

use super::attempt::Attempt;
use super::failures::Failures;
use super::{Call, Reason};
use crate::backoff::jitter;
use crate::clock::{Moment, TRUST_MAX, deadline};
use crate::error::Error;
use crate::node::Node;
use crate::queued_acquire::QUEUED_MIN;
use crate::transport::{Heartbeats, Reply};

/// A node sends a heartbeat each second. It is left after this silence, and up to the jitter more.
const SILENCE: Duration = Duration::from_millis(2_500);
/// Spreads the failovers, so that the waiters of a silent node do not all reconnect at once.
const SILENCE_JITTER: Duration = Duration::from_millis(500);
/// The first limit on silence if no node is heard, as behind a proxy that buffers. It doubles.
const BUFFERED_FIRST: Duration = Duration::from_secs(4);
/// Caps the limit on silence, so that a call still leaves a node that has really failed.
const BUFFERED_MAX: Duration = Duration::from_secs(16);
/// The time for which the cluster keeps a queue position without a request.
const POSITION_KEPT: Duration = Duration::from_secs(3);

impl Call<'_> {
    /// Handles the news that a node has the acquire in the lock's queue.
    pub(super) fn on_heartbeat(&mut self) -> Result<(), Error> {
        let has_news = |attempt: &Attempt| attempt.heartbeats().is_some_and(Heartbeats::take_new);
        let Some(at) = self.in_flight.iter().position(has_news) else {
            return Ok(());
        };
        let now = Moment::now();
        self.note_position();
        let attempt = &mut self.in_flight[at];
        let late_at = now.plus(SILENCE + jitter(SILENCE_JITTER));
        let is_first = attempt.heard_until.replace(late_at).is_none();
        attempt.is_late = false;
        // The request for the next window must still be queued.
        if self.is_superseded(&self.in_flight[at]) {
            return Ok(());
        }
        let attempt = self.in_flight.swap_remove(at);
        let node = Arc::clone(&attempt.node);
        attempt.answered();
        // A proxy may end each response right after its head.
        if now.since(attempt.started()) >= QUEUED_MIN {
            self.backoff.reset();
        }
        if is_first || !self.in_flight.is_empty() {
            self.nodes.prefer(&node, self.began);
        }
        self.in_flight.clear();
        self.in_flight.push(attempt);
        (self.silences, self.retry_at, self.not_before) = (0, None, now);
        self.failures = Failures::default();
        if let Some(next) = self.queued.as_mut().and_then(|queued| queued.renew(now)) {
            self.continue_as(next)?;
            self.send(node, Reason::First);
        }
        Ok(())
    }

    /// Notes that the acquire is in the lock's queue, or was until now.
    pub(super) fn note_position(&mut self) {
        self.has_position = true;
        self.position_kept_until = Some(Moment::now().plus(POSITION_KEPT));
    }

    /// Returns the time at which `latest` needs a successor. `usual` is the call's hedge delay.
    pub(super) fn silent_at(&self, latest: &Attempt, usual: Duration) -> Moment {
        // Until every node has had a request, the lock may be free, and the node may hang.
        let others = (self.nodes.route.len() - 1).max(1);
        let limit = match self.silences.checked_sub(others) {
            Some(doublings) if latest.ticket.is_waiting() => {
                BUFFERED_MAX.min(BUFFERED_FIRST * (1 << doublings.min(8)))
            }
            _ => usual,
        };
        latest.heard_until.unwrap_or(latest.started().plus(limit))
    }

    /// Selects the node for the next request of a wait. `None` while every node is throttled.
    pub(super) fn next_node_of_wait(&self) -> Option<Arc<Node>> {
        let (route, now) = (&self.nodes.route, Moment::now());
        // An older request may have lost its connection, and its node may be the only one left.
        let has_recent_request = |node: &Arc<Node>| {
            self.in_flight.iter().any(|attempt| {
                Arc::ptr_eq(&attempt.node, node)
                    && !self.is_superseded(attempt)
                    && now.since(attempt.started()) < BUFFERED_MAX
            })
        };
        let latest = self.in_flight.last().map(|latest| &latest.node);
        route
            .next_after(latest, |node| {
                self.throttled.allows(node) && !has_recent_request(node)
            })
            .or_else(|| route.next_after(latest, |node| self.throttled.allows(node)))
    }
}

/// Returns `true` for a grant that was waited for, and has less than two thirds of its lease left.
/// The allowance for clock drift grows with the wait: after ten minutes it is 6 s.
///
/// Without a clean-up, a failed second read would leave the lock held, so any time left is enough.
pub(super) fn is_stale_grant(reply: &Reply, has_cleanup: bool) -> bool {
    #[derive(Deserialize)]
    struct Times {
        #[serde(rename = "waited")]
        waited_ms: u64,
        #[serde(rename = "expiresIn")]
        expires_in_ms: u64,
    }
    serde_json::from_slice(&reply.body).is_ok_and(|times: Times| {
        let waited = Duration::from_millis(times.waited_ms);
        let lease = Duration::from_millis(times.expires_in_ms).min(TRUST_MAX);
        let left = deadline(reply.sent, waited, lease).left();
        !waited.is_zero() && (left.is_zero() || (has_cleanup && left < lease * 2 / 3))
    })
}
