//! Recent failover durations.

/// Expected failover time on a local network, in ms.
const EXPECTED_MS: u64 = 1_000;
/// Longest leaderless period that counts as a failover, in ms. A longer period is an outage or a
/// partition of this node, and must not influence the recommended lease.
const FAILOVER_MS_MAX: u64 = 30_000;
const DAY_MS: u64 = 86_400_000;

/// The longest failovers of the current and the previous day of cluster time.
#[derive(Debug, Clone, Copy)]
pub(super) struct Failovers {
    /// Expected duration of a leader failover with the configured Raft timeouts, in ms.
    pub(super) expected_ms: u64,
    /// `(day number, longest failover in ms)` for the last two days, indexed by `day % 2`.
    longest: [(u64, u64); 2],
}

impl Failovers {
    pub(super) fn new() -> Self {
        Self {
            expected_ms: EXPECTED_MS,
            longest: [(0, 0); 2],
        }
    }

    pub(super) fn note(&mut self, lasted_ms: u64, now_ms: u64) {
        if lasted_ms <= FAILOVER_MS_MAX {
            let day = now_ms / DAY_MS;
            let longest = &mut self.longest[usize::from(day % 2 == 1)];
            *longest = (day, lasted_ms).max(*longest);
        }
    }

    pub(super) fn longest_ms(&self, now_ms: u64) -> u64 {
        let recent = self
            .longest
            .iter()
            .filter(|(day, _)| day + 1 >= now_ms / DAY_MS);
        recent.map(|(_, ms)| *ms).fold(self.expected_ms, u64::max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_counts_until_the_next_day_ends() {
        let mut failovers = Failovers::new();
        for lasted_ms in [600, 4_000, 3_600_000, 1_500] {
            failovers.note(lasted_ms, 5);
        }
        failovers.note(2_000, DAY_MS);
        assert_eq!(
            [1, 2, 3].map(|day| failovers.longest_ms(day * DAY_MS)),
            [4_000, 2_000, 1_000]
        );
    }
}
