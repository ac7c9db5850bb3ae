//! Divides the time budget of `--all` among the rows.

use std::time::{Duration, Instant};

const MINUTES: u64 = 60;

/// Below this a row injects too little to show anything.
const SECONDS_MIN: u64 = 5;

/// Divides the remaining time among the remaining rows, so that saved time is not lost.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Budget {
    ends: Instant,
}

impl Budget {
    /// Starts the budget now, and reserves 5 s per minute for a last row that overruns.
    pub(crate) fn new(minutes: Option<u64>) -> Self {
        let seconds = minutes.unwrap_or(MINUTES) * 55;
        Self {
            ends: Instant::now() + Duration::from_secs(seconds),
        }
    }

    /// The fault duration for the next row in seconds, or `None` if too little time is left.
    /// `usual` is the row's default.
    pub(crate) fn seconds(self, usual: u64, rows_left: usize) -> Option<u64> {
        let left = self.ends.saturating_duration_since(Instant::now());
        share(left.as_secs(), usual, rows_left)
    }
}

/// Half of a row's share is for its faults. The other half is for starting the cluster, its
/// recovery and the checks, which take longer the more was recorded.
fn share(left: u64, usual: u64, rows_left: usize) -> Option<u64> {
    let seconds = left / rows_left as u64 / 2;
    (seconds >= SECONDS_MIN).then_some(seconds.min(usual * 2))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_share_the_time_that_is_left() {
        assert_eq!(share(3_300, 20, 39), Some(40), "at most twice the usual");
        assert_eq!(share(1_200, 20, 39), Some(15));
        assert_eq!(share(300, 20, 39), None);
        assert_eq!(share(300, 20, 3), Some(40), "what others saved");
        assert_eq!(share(0, 20, 1), None);
    }
}
