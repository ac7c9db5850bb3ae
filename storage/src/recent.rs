//! Percentiles of the latest few durations.

use std::time::Duration;

/// A sliding window of the last `N` durations, which starts with zeros. Unlike a histogram, it
/// describes the present without a second reading.
#[derive(Debug, Clone)]
pub struct Recent<const N: usize> {
    samples: [Duration; N],
    next: usize,
}

impl<const N: usize> Recent<N> {
    /// Creates a window of zeros.
    pub const fn new() -> Self {
        Self {
            samples: [Duration::ZERO; N],
            next: 0,
        }
    }

    /// Replaces the oldest duration.
    pub fn record(&mut self, duration: Duration) {
        self.samples[self.next] = duration;
        self.next = (self.next + 1) % N;
    }

    /// Returns the shortest duration above zero.
    pub fn min(&self) -> Option<Duration> {
        let samples = self.samples.into_iter();
        samples.filter(|sample| !sample.is_zero()).min()
    }

    /// Returns the duration that `percent` % of the window do not exceed.
    pub fn percentile(&self, percent: usize) -> Duration {
        let mut samples = self.samples;
        *samples
            .select_nth_unstable((N * percent / 100).min(N - 1))
            .1
    }
}

impl<const N: usize> Default for Recent<N> {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_ignores_outliers_and_follows_a_lasting_change() {
        let mut recent = Recent::<5>::new();
        let medians = [9, 9, 9, 1, 1, 1].map(|seconds| {
            recent.record(Duration::from_secs(seconds));
            recent.percentile(50).as_secs()
        });
        assert_eq!(medians, [0, 0, 9, 9, 9, 1]);
    }
}
