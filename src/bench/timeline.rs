//! Throughput over time.

use std::time::{Duration, Instant};

/// Number of time buckets in the throughput chart: enough to show a pause of 1 % of the run.
const PARTS: u32 = 100;

/// The number of completed workload iterations in each time bucket of a benchmark run.
#[derive(Debug, Clone)]
pub(super) struct Timeline {
    started: Instant,
    part: Duration,
    cycles: Vec<u32>,
}

impl Timeline {
    pub(super) fn new(started: Instant, duration: Duration) -> Self {
        Self {
            started,
            part: (duration / PARTS).max(Duration::from_nanos(1)),
            cycles: vec![0; PARTS as usize],
        }
    }

    /// Counts a workload iteration that completed at `ended`. Ignores times after the run's end.
    pub(super) fn add(&mut self, ended: Instant) {
        let since = ended.saturating_duration_since(self.started);
        let part = usize::try_from(since.as_nanos() / self.part.as_nanos());
        if let Some(cycles) = part.ok().and_then(|part| self.cycles.get_mut(part)) {
            *cycles += 1;
        }
    }

    /// Returns the throughput chart up to `end`, as points (elapsed seconds, iterations per
    /// second).
    pub(super) fn rates(&self, end: Duration) -> Vec<(f64, f64)> {
        let part = self.part.as_secs_f64();
        let parts = (0_u32..).zip(&self.cycles);
        let rate = |(number, cycles): (u32, &u32)| {
            ((f64::from(number) + 0.5) * part, f64::from(*cycles) / part)
        };
        let rates = parts.map(rate);
        rates
            .take_while(|(middle, _)| *middle < end.as_secs_f64())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_is_visible() {
        let start = Instant::now();
        let mut timeline = Timeline::new(start, Duration::from_secs(10));
        for ms in (0..10_000).filter(|ms| !(4_000..4_700).contains(ms)) {
            timeline.add(start + Duration::from_millis(ms));
        }
        timeline.add(start + Duration::from_secs(11));
        let rates = timeline.rates(Duration::from_secs(11));
        assert_eq!(rates.len(), 100);
        assert_eq!(timeline.rates(Duration::from_secs(1)).len(), 10);
        let silent = rates.iter().filter(|(_, rate)| *rate < 1.0);
        let silent: Vec<_> = silent.map(|(seconds, _)| *seconds).collect();
        assert_eq!(silent.len(), 7, "{silent:?}");
        assert!(silent.iter().all(|seconds| (4.0..4.7).contains(seconds)));
    }
}
