//! Converts cluster times to wall-clock times.
//!
//! One offset is not enough. A new leader resumes cluster time at the last log entry, so a failover
//! of an idle cluster can lose hours.

use std::collections::VecDeque;

const OFFSETS_MAX: usize = 256;
/// Smaller changes of the offset are ignored.
const TOLERANCE_MS: u64 = 1_000;

/// The recent offsets between cluster time and wall-clock time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WallTimes {
    /// Pairs of the cluster time from which an offset applies, and the offset. Oldest first.
    offsets: VecDeque<(u64, u64)>,
    /// The first cluster time after the last noted log entry.
    next_ms: u64,
}

impl WallTimes {
    /// Notes the two times of a log entry. They apply to all entries since the last call.
    pub(super) fn note(&mut self, cluster_ms: u64, wall_ms: u64) {
        let (offset, last) = (wall_ms.saturating_sub(cluster_ms), self.offsets.back());
        if wall_ms > 0 && last.is_none_or(|(_, last)| last.abs_diff(offset) > TOLERANCE_MS) {
            if self.offsets.len() == OFFSETS_MAX {
                self.offsets.pop_front();
            }
            self.offsets.push_back((self.next_ms, offset));
        }
        self.next_ms = cluster_ms + 1;
    }

    /// Returns the cluster time of the last applied log entry, in ms.
    pub fn last_ms(&self) -> u64 {
        self.next_ms.saturating_sub(1)
    }

    /// Returns the wall-clock time of a cluster time, in ms since 1970.
    pub fn wall_ms(&self, cluster_ms: u64) -> u64 {
        let after = (self.offsets).partition_point(|(from_ms, _)| *from_ms <= cluster_ms);
        let offset = self.offsets.get(after.saturating_sub(1));
        cluster_ms.saturating_add(offset.map_or(0, |(_, offset)| *offset))
    }
}
