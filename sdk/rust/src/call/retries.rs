//! The reaction of a call to a failed attempt.

use std::time::Duration;

use evermind_protocol::Code;

use super::Call;
use super::attempt::Attempt;
use crate::backoff::{DELAY_FIRST, DELAY_MAX};
use crate::clock::Moment;
use crate::error::Error;
use crate::queued_acquire::{QUEUED_MIN, QueuedAcquire};
use crate::verdict::FailedAttempt;

/// A candidate's call fails after this many failures, about 30 s, so that its campaign can report
/// the outage before it continues.
const CANDIDATE_FAILURES_MAX: u32 = 35;
/// The longest retry delay while the cluster keeps the position of an acquire.
const QUEUED_DELAY_MAX: Duration = Duration::from_millis(250);
/// The least time between new connections to nodes that keep failing.
const RECONNECT_INTERVAL: Duration = Duration::from_secs(2);

impl Call<'_> {
    pub(super) fn on_failure(
        &mut self,
        attempt: &Attempt,
        mut failure: FailedAttempt,
    ) -> Result<(), Error> {
        let now = Moment::now();
        if let Some(error) = failure.maybe_created(&self.spec, attempt.node.endpoint()) {
            return Err(error);
        }
        // Freezes, API keys and licences stay until somebody removes them.
        let is_limit_final = self.spec.is_limit_final || self.spec.creates.is_some();
        if is_limit_final && failure.error.code() == Some(&Code::LimitReached) {
            return Err(self.qualified(failure.error));
        }
        // Otherwise the first extend after a restore would have an unknown outcome.
        if failure.missed_cluster() {
            self.discount(attempt);
        }
        if !attempt.ticket.is_waiting() || now.since(attempt.started()) < QUEUED_MIN {
            // Not every node is behind a proxy that buffers, so silence is suspicious again.
            self.silences = 0;
        } else if !matches!(failure.error, Error::Refused(_)) {
            // The request was probably queued, and time in the queue is no failure.
            self.note_position();
            self.backoff.reset();
        }
        // Time in the hold-off after a restore counts as waiting, not as failing.
        if let Some(queued) = &mut self.queued
            && failure.error.code() == Some(&Code::Restoring)
            && let Some(pause) = queued.pause_in_hold_off(now, failure.retry_after)
        {
            self.backoff.reset();
            failure.retry_after = pause;
        }
        let route = &self.nodes.route;
        if failure.error.is_proxy_limit() {
            failure.retry_after = self
                .throttled
                .add(route, &attempt.node, failure.retry_after);
        }
        // A load balancer may have tied the connection to a broken backend.
        let is_server_error = match &failure.error {
            Error::Refused(problem) => problem.status >= 500,
            Error::Unavailable { status, .. } => *status >= 500,
            _ => false,
        };
        if is_server_error && self.tries > 1 {
            attempt.node.reconnect(RECONNECT_INTERVAL, route.len());
        }
        route.mark_slow(&attempt.node);
        self.retry(attempt, failure)
    }

    /// Records a failure, and schedules the next attempt.
    pub(super) fn retry(&mut self, attempt: &Attempt, failure: FailedAttempt) -> Result<(), Error> {
        // A delay that the server requested applies to every node.
        let earliest = Moment::now().plus(failure.retry_after);
        let error = self.failures.add(&attempt.node, failure);
        // An unreachable node does not delay an acquire that waits for its lock at another node.
        let is_waiting = self.in_flight.iter().any(|other| other.ticket.is_waiting());
        if !is_waiting || matches!(error, Error::Refused(_)) {
            self.nodes.set_last_error(Some(error));
        }
        let reports_outage = error.is_temporary()
            && self.wait().is_some_and(QueuedAcquire::is_candidate)
            && self.backoff.failures() >= CANDIDATE_FAILURES_MAX;
        if !is_waiting && (earliest >= self.limit || reports_outage || self.is_misconfigured()) {
            return Err(self.give_up());
        }
        let own = earliest.plus(self.backoff.next_delay());
        let exchange = attempt.ticket.exchange();
        let shared = exchange.map_or(own, |exchange| *exchange.retry_at.get_or_init(|| own));
        // A long delay would waste the rest of the time limit.
        let is_kept = self
            .position_kept_until
            .is_some_and(|until| earliest < until);
        let ceiling = if is_kept { QUEUED_DELAY_MAX } else { DELAY_MAX };
        let delay_max = (self.limit.since(earliest) / 2).clamp(DELAY_FIRST, ceiling);
        let retry_at = shared.min(earliest.plus(delay_max));
        self.retry_at = Some(self.retry_at.map_or(retry_at, |other| other.min(retry_at)));
        self.not_before = self.not_before.max(earliest);
        Ok(())
    }

    /// Returns `true` if the failure of every node looks permanent. A call that has been queued, or
    /// has lasted longer than the client's timeout, more likely meets a proxy that restarts.
    fn is_misconfigured(&self) -> bool {
        self.in_flight.is_empty()
            && self.position_kept_until.is_none()
            && self.failures.misconfigured_count() >= self.nodes.route.len()
            && Moment::now().since(self.began) < self.nodes.timeout
    }
}
