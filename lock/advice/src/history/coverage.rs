//! Compares the histories of two nodes.

use serde::{Deserialize, Serialize};

/// A summary of the log entries that a history has missed. Two histories of one cluster with equal
/// coverage and monitored prefixes are equal at each log index. The lesser value is the better one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Coverage {
    /// The number of missed entries.
    pub missed: u64,
    /// A hash of the missed ranges, which breaks ties.
    digest: u64,
}

impl Coverage {
    /// Returns `true` if no entry was missed, so that no better history exists.
    pub fn is_whole(self) -> bool {
        self.missed == 0
    }

    /// Adds the entries after the index `after`, up to the higher index `upto`.
    pub(super) fn miss(&mut self, after: u64, upto: u64) {
        self.missed = self.missed.saturating_add(upto - after);
        for index in [after, upto] {
            // Fibonacci hashing: the factor is 2^64 divided by the golden ratio.
            self.digest = (self.digest.rotate_left(32) ^ index).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        }
    }
}
