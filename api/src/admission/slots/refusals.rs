//! Limits the CPU time that a node spends on the clients for which it has no room.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

/// The shortest `Retry-After`, which counts whole seconds.
const RETRY_AFTER_MIN: Duration = Duration::from_secs(1);
/// The longest `Retry-After`, so that a flood cannot defer later clients without bound.
const RETRY_AFTER_MAX: Duration = Duration::from_mins(1);

/// A node invites one retry a second for this many connections that it has room for. A retry may
/// need a TLS handshake, so these retries take up to 10 % of the CPU time that the room stands for.
const CONNECTIONS_PER_RETRY: usize = 100;
const RETRIES_PER_SECOND_MIN: usize = 10;

/// Gives each client that is refused the next free time for a retry.
///
/// If only a few clients are refused, they retry after 1 s, perhaps at a node that has room. But if
/// thousands did so, their TLS handshakes would take the CPU time that the holders' renewals need.
/// So the pause grows with the number of refused clients. A client whose call would time out before
/// its retry fails at once, and costs the cluster one handshake.
pub(super) struct RetrySchedule {
    interval: Duration,
    next: Option<Instant>,
}

impl RetrySchedule {
    /// Creates the schedule of a node that has room for `connections` of lock clients.
    pub(super) fn new(connections: usize) -> Self {
        let per_second = (connections / CONNECTIONS_PER_RETRY).max(RETRIES_PER_SECOND_MIN);
        Self {
            interval: Duration::from_secs(1) / u32::try_from(per_second).unwrap_or(u32::MAX),
            next: None,
        }
    }

    /// Schedules a retry, and returns the pause before it, from 1 s to 60 s.
    pub(super) fn schedule(&mut self, now: Instant) -> Duration {
        let backlog = self.next.map_or(Duration::ZERO, |next| next - now);
        let backlog = backlog.min(RETRY_AFTER_MAX);
        self.next = Some(now + backlog + self.interval);
        backlog.max(RETRY_AFTER_MIN)
    }
}

/// At twice its capacity, a node refuses about two requests for each that it answers.
const OPEN_REFUSALS_PER_ANSWER: u64 = 2;
const OPEN_REFUSALS_BURST: u64 = 256;

/// A token bucket for the refusals that leave their connections open. Answered requests fill it.
///
/// A refusal on an open connection is the cheapest one. But a pool that ignores `Retry-After` reuses
/// its refused connections, and thousands of them would delay every renewal. Once they are closed,
/// the pool uses those that have room, and its new connections wait in the listen backlog.
#[derive(Default)]
pub(super) struct OpenRefusals {
    /// The tokens that were taken, or that have overflowed the bucket.
    spent: AtomicU64,
}

impl OpenRefusals {
    /// Takes a token if there is one. `answers` is the number of requests answered so far.
    pub(super) fn try_take(&self, answers: u64) -> bool {
        let earned = answers * OPEN_REFUSALS_PER_ANSWER;
        let take = |spent| (spent < earned + OPEN_REFUSALS_BURST).then(|| earned.max(spent) + 1);
        let spent = &self.spent;
        (spent.try_update(Ordering::Relaxed, Ordering::Relaxed, take)).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_grows_with_the_crowd_and_shrinks_after_it() {
        let (mut retries, now) = (RetrySchedule::new(2000), Instant::now());
        let pauses: Vec<Duration> = (0..5000).map(|_| retries.schedule(now)).collect();
        let seconds = [0, 20, 200, 1200, 4999].map(|client| pauses[client].as_secs());
        assert_eq!(seconds, [1, 1, 10, 60, 60]);
        assert_eq!(retries.schedule(now + RETRY_AFTER_MAX), RETRY_AFTER_MIN);
    }

    #[test]
    fn a_trickle_of_clients_retries_after_a_second() {
        let (mut retries, start) = (RetrySchedule::new(128), Instant::now());
        for client in 0..1000 {
            let now = start + client * Duration::from_millis(100);
            assert_eq!(retries.schedule(now), RETRY_AFTER_MIN);
        }
    }

    #[test]
    fn answers_pay_for_open_refusals_but_cannot_be_saved_up() {
        let refusals = OpenRefusals::default();
        let taken = |answers| (0..10_000).filter(|_| refusals.try_take(answers)).count();
        assert_eq!([0, 0, 10, 1_000_000].map(taken), [256, 0, 20, 256]);
    }
}
