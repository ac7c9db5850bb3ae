//! A lock-free latency histogram.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Inclusive upper bounds of the histogram buckets, in µs: from a fast fsync to a long lock wait.
pub const BOUNDS_US: [u64; 18] = [
    100,
    250,
    500,
    1_000,
    2_500,
    5_000,
    10_000,
    25_000,
    50_000,
    100_000,
    250_000,
    500_000,
    1_000_000,
    2_500_000,
    5_000_000,
    10_000_000,
    60_000_000,
    600_000_000,
];

/// Number of buckets: one per bound, plus one for durations above the highest bound.
const BUCKETS: usize = BOUNDS_US.len() + 1;

/// A latency histogram with the fixed buckets of [`BOUNDS_US`].
#[derive(Debug)]
pub struct Histogram {
    counts: [AtomicU64; BUCKETS],
    sum_us: AtomicU64,
}

/// A snapshot of a [`Histogram`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Distribution {
    /// The non-cumulative count for each bucket of [`BOUNDS_US`], then the overflow count.
    pub counts: [u64; BUCKETS],
    /// The sum of all recorded durations.
    pub sum: Duration,
}

impl Histogram {
    /// Creates an empty histogram.
    pub const fn new() -> Self {
        Self {
            counts: [const { AtomicU64::new(0) }; BUCKETS],
            sum_us: AtomicU64::new(0),
        }
    }

    /// Records one duration.
    pub fn observe(&self, duration: Duration) {
        let us = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        let bucket = BOUNDS_US.partition_point(|bound| *bound < us);
        // The two counters need not be consistent with each other.
        self.counts[bucket].fetch_add(1, Ordering::Relaxed);
        self.sum_us.fetch_add(us, Ordering::Relaxed);
    }

    /// Returns the current counts and sum.
    pub fn read(&self) -> Distribution {
        Distribution {
            counts: (self.counts.each_ref()).map(|count| count.load(Ordering::Relaxed)),
            sum: Duration::from_micros(self.sum_us.load(Ordering::Relaxed)),
        }
    }
}

impl Default for Histogram {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_is_in_the_first_bucket_that_it_does_not_exceed() {
        let histogram = Histogram::new();
        for us in [0, 100, 101, 600_000_000, 600_000_001] {
            histogram.observe(Duration::from_micros(us));
        }
        let read = histogram.read();
        assert_eq!(read.counts[..2], [2, 1]);
        assert_eq!(read.counts[BUCKETS - 2..], [1, 1]);
        assert_eq!(read.sum, Duration::from_micros(1_200_000_202));
    }
}
