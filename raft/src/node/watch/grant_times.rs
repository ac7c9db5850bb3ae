//! Times of recent grants. Leases do not store their grant time, to save memory.

use std::collections::VecDeque;

/// Maximum number of stored grant times. They take 2 MiB, and cover two minutes at peak load.
const TIMES_MAX: usize = 131_072;

/// Maps fencing tokens to grant times. Holds one (first token, cluster time in ms) pair for each
/// millisecond in which a lock was granted.
#[derive(Debug, Default)]
pub(super) struct GrantTimes(VecDeque<(u64, u64)>);

impl GrantTimes {
    /// Records the time of a grant. Must be called for every grant.
    pub(super) fn note(&mut self, fencing_token: u64, at_ms: u64) {
        if self.0.back().is_some_and(|(_, last_ms)| *last_ms == at_ms) {
            return;
        }
        if self.0.len() == TIMES_MAX {
            self.0.pop_front();
        }
        self.0.push_back((fencing_token, at_ms));
    }

    /// Returns the cluster time of a grant; `None` if it is older than all stored times.
    pub(super) fn granted_ms(&self, fencing_token: u64) -> Option<u64> {
        let later = self.0.partition_point(|(first, _)| *first <= fencing_token);
        Some(self.0[later.checked_sub(1)?].1)
    }
}
