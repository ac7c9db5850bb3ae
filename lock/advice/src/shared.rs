//! Thread-safe access to a node's lock statistics.

use std::time::Duration;

use evermind_lock::lock_event::LockEvent;
use evermind_lock::names::{Resource, TenantId};
use parking_lot::Mutex;

use crate::arrivals::Arrival;
use crate::ended_waits::EndedWaits;
use crate::lock_statistics::LockStatistics;
use crate::summary::LockSummary;

/// [`LockStatistics`] protected by a mutex.
#[derive(Debug)]
pub struct SharedStatistics {
    statistics: Mutex<LockStatistics>,
    /// The long waits that have recently ended.
    pub ended_waits: EndedWaits,
}

impl SharedStatistics {
    /// Creates empty statistics that start at cluster time `since_ms`.
    pub fn new(since_ms: u64) -> Self {
        Self {
            statistics: Mutex::new(LockStatistics::new(since_ms)),
            ended_waits: EndedWaits::default(),
        }
    }

    /// Sets the expected duration of a leader failover.
    pub fn expect_failover(&self, failover: Duration) {
        self.statistics.lock().failovers.expected_ms =
            u64::try_from(failover.as_millis()).unwrap_or(0);
    }

    /// Records the duration of a leader failover, unless it exceeds 30 s. `now_ms` is cluster time.
    pub fn note_failover(&self, lasted: Duration, now_ms: u64) {
        let lasted_ms = u64::try_from(lasted.as_millis()).unwrap_or(u64::MAX);
        self.statistics.lock().failovers.note(lasted_ms, now_ms);
    }

    /// Adds lock events, each paired with its log index, to the statistics.
    // Not inlined, so that a profile shows what the statistics cost.
    #[inline(never)]
    pub fn count(&self, events: &[(u64, LockEvent)]) {
        let mut statistics = self.statistics.lock();
        for (_, event) in events {
            statistics.note(event);
        }
    }

    /// Resets the statistics, except failover times. Called when a Raft snapshot is installed.
    pub fn restart(&self, since_ms: u64) {
        let mut statistics = self.statistics.lock();
        let old = std::mem::replace(&mut *statistics, LockStatistics::new(since_ms));
        statistics.failovers = old.failovers;
    }

    /// Returns the time span that the counts cover, in ms, and the number of locks with a summary
    /// (at most 1,024).
    pub fn reach(&self, now_ms: u64) -> (u64, usize) {
        let statistics = self.statistics.lock();
        (statistics.reach_ms(now_ms), statistics.len())
    }

    /// Returns the statistics of the lock at index `slot`, if it belongs to `tenant` and its key
    /// starts with `prefix`. Reads only one lock, because the Raft apply loop needs the same mutex.
    pub fn summary(
        &self,
        slot: usize,
        tenant: &TenantId,
        prefix: &str,
        now_ms: u64,
    ) -> Option<LockSummary> {
        let mut statistics = self.statistics.lock();
        statistics.summary(slot, tenant, prefix, now_ms)
    }

    /// Returns the recommended lease for a lock, in ms; `None` if no change is advised.
    pub fn better_lease_ms(&self, resource: &Resource, now_ms: u64) -> Option<u64> {
        self.statistics.lock().better_lease_ms(resource, now_ms)
    }

    /// Returns up to 4,096 recent acquires of a lock, oldest first; empty if none are recorded.
    pub fn arrivals(&self, resource: &Resource) -> Vec<Arrival> {
        self.statistics.lock().arrivals(resource)
    }
}
