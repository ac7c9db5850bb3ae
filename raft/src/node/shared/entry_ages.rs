//! The times at which the leader appended its entries, to express a lag in seconds.

use std::time::Duration;

use tokio::time::Instant;

/// At this number of samples, every second sample of the older half is dropped. So the ages of old
/// entries become less precise, and too low.
const SAMPLES_MAX: usize = 256;

/// Samples of the length of the log, since this node was elected.
#[derive(Debug, Default)]
pub(crate) struct EntryAges {
    term: u64,
    samples: Vec<(u64, Instant)>,
}

impl EntryAges {
    /// Records that the log of the leader of `term` ends with the index `last`.
    pub(crate) fn record(&mut self, term: u64, last: u64, now: Instant) {
        if std::mem::replace(&mut self.term, term) != term {
            self.samples.clear();
        }
        if self.samples.len() >= SAMPLES_MAX {
            let mut position = 0;
            self.samples.retain(|_| {
                position += 1;
                position % 2 == 1 || position > SAMPLES_MAX / 2
            });
        }
        if self.samples.last().is_none_or(|(index, _)| *index < last) {
            self.samples.push((last, now));
        }
    }

    /// Returns the age of the entry that follows the index `stored`; zero if there is none. Entries
    /// of earlier terms count from the election.
    pub(crate) fn lag(&self, stored: u64, now: Instant) -> Duration {
        let first_missing = self.samples.partition_point(|(index, _)| *index <= stored);
        self.samples
            .get(first_missing)
            .map_or(Duration::ZERO, |(_, at)| now - *at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_is_the_age_of_the_oldest_missing_entry() {
        let begin = Instant::now();
        let at = |seconds| begin + Duration::from_secs(seconds);
        let mut ages = EntryAges::default();
        for second in 1..=10_000 {
            ages.record(1, second, at(second));
        }
        assert!(ages.samples.len() <= SAMPLES_MAX);
        let lag = |stored| ages.lag(stored, at(10_000)).as_secs();
        assert_eq!([10_000, 9_990, 0].map(lag), [0, 9, 9_999]);
        assert!(lag(5_000) > 100);
        ages.record(2, 10_001, at(10_001));
        assert_eq!(ages.lag(0, at(10_003)).as_secs(), 2);
    }
}
