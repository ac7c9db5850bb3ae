//! The periods in which the clock of a node ran fast, and by how much: the checker allows for them.

use std::collections::BTreeMap;

use evermind_checker::FastPeriod;
use evermind_checker::history::Moment;

use crate::net::HostId;

/// The clock rates of all nodes over time.
#[derive(Debug, Default)]
pub struct ClockRates {
    now: BTreeMap<HostId, u64>,
    since_us: u64,
    over: Vec<FastPeriod>,
}

impl ClockRates {
    /// Records that a node's clocks drift by `rate_ppm` from `now_us` on. Slow clocks are ignored.
    pub fn set(&mut self, id: HostId, rate_ppm: i64, now_us: u64) {
        self.over.extend(self.present(now_us));
        self.now.insert(id, u64::try_from(rate_ppm).unwrap_or(0));
        self.since_us = now_us;
    }

    /// All fast periods up to `now_us`. They do not overlap.
    pub fn periods(&self, now_us: u64) -> Vec<FastPeriod> {
        let present = self.present(now_us);
        self.over.iter().copied().chain(present).collect()
    }

    fn present(&self, now_us: u64) -> Option<FastPeriod> {
        let fastest_ppm = self.now.values().max().copied().unwrap_or(0);
        let period = FastPeriod {
            from: Moment(self.since_us * 1_000),
            until: Moment(now_us * 1_000),
            rate_per_mille: fastest_ppm.div_ceil(1_000),
        };
        (fastest_ppm > 0 && period.from < period.until).then_some(period)
    }
}
