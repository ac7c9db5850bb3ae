//! Spreads the retries of the clients that a crowded node turns away.

use std::time::Duration;

use tokio::time::Instant;

/// The shortest `Retry-After`, which counts whole seconds.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The longest `Retry-After`, so that a flood cannot defer later clients without bound.
const PAUSE_MAX: Duration = Duration::from_mins(1);

/// A node invites one retry a second for this many connections that it has room for. A retry may
/// need a TLS handshake, so these retries take up to 10 % of the CPU time that the room stands for.
const CONNECTIONS_PER_RETRY: usize = 100;
const RETRIES_PER_SECOND_MIN: usize = 10;

/// Gives each client that is turned away the next free time for a retry.
///
/// A few clients may soon try the next node, which may have room. But if a crowd tried every node,
/// its handshakes would take the CPU time that the renewals of the holders need. A client whose call
/// ends before its turn fails at once, and costs the cluster one handshake.
pub(super) struct Retries {
    interval: Duration,
    next: Option<Instant>,
}

impl Retries {
    /// Creates the schedule of a node that has room for `connections` of lock clients.
    pub(super) fn new(connections: usize) -> Self {
        let per_second = (connections / CONNECTIONS_PER_RETRY).max(RETRIES_PER_SECOND_MIN);
        Self {
            interval: Duration::from_secs(1) / u32::try_from(per_second).unwrap_or(u32::MAX),
            next: None,
        }
    }

    /// Books a retry, and returns the pause before it, from 1 s to 60 s.
    pub(super) fn book(&mut self, now: Instant) -> Duration {
        let backlog = self.next.map_or(Duration::ZERO, |next| next - now);
        let backlog = backlog.min(PAUSE_MAX);
        self.next = Some(now + backlog + self.interval);
        backlog.max(PAUSE_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_grows_with_the_crowd_and_shrinks_after_it() {
        let (mut retries, now) = (Retries::new(2000), Instant::now());
        let pauses: Vec<Duration> = (0..5000).map(|_| retries.book(now)).collect();
        let seconds = [0, 20, 200, 1200, 4999].map(|client| pauses[client].as_secs());
        assert_eq!(seconds, [1, 1, 10, 60, 60]);
        assert_eq!(retries.book(now + PAUSE_MAX), PAUSE_MIN);
    }

    #[test]
    fn a_trickle_of_clients_retries_after_a_second() {
        let (mut retries, start) = (Retries::new(128), Instant::now());
        for client in 0..1000 {
            let now = start + client * Duration::from_millis(100);
            assert_eq!(retries.book(now), PAUSE_MIN);
        }
    }
}
