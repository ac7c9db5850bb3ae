//! Connection counters, and the throttle for warnings about unauthenticated connections.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::log_throttle::LogThrottle;

/// Connection counters since the endpoint was created.
#[derive(Debug, Default)]
pub struct PeerStats {
    pub(crate) accepted: AtomicU64,
    pub(crate) dialed: AtomicU64,
    pub(crate) over_limit: AtomicU64,
    pub(crate) garbage: AtomicU64,
    pub(crate) too_slow: AtomicU64,
    pub(crate) refused: AtomicU64,
    pub(crate) violations: AtomicU64,
    warnings: LogThrottle,
}

/// The values of the [`PeerStats`] counters at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct StatsSnapshot {
    /// Accepted connections whose handshake was completed.
    pub accepted: u64,
    /// Outbound connections whose handshake was completed.
    pub dialed: u64,
    /// Connections that were closed because too many were open.
    pub over_limit: u64,
    /// Connections that were closed because they did not use the Evermind peer protocol.
    pub garbage: u64,
    /// Connections that were closed because their handshake took too long.
    pub too_slow: u64,
    /// Handshakes that either side refused.
    pub refused: u64,
    /// Authenticated connections that were closed because of a protocol error.
    pub violations: u64,
}

impl PeerStats {
    pub(crate) fn count(counter: &AtomicU64) {
        counter.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the current values of all connection counters.
    pub fn snapshot(&self) -> StatsSnapshot {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        StatsSnapshot {
            accepted: read(&self.accepted),
            dialed: read(&self.dialed),
            over_limit: read(&self.over_limit),
            garbage: read(&self.garbage),
            too_slow: read(&self.too_slow),
            refused: read(&self.refused),
            violations: read(&self.violations),
        }
    }

    /// Rate-limits warnings, so that unauthenticated clients cannot flood the log. Returns `None`
    /// to suppress this warning, or else the number of warnings suppressed since the last one.
    pub(crate) fn may_warn(&self) -> Option<u64> {
        self.warnings.due(()).map(|times| times - 1)
    }
}
