//! What is known of one lock, as plain numbers.

use evermind_lock::lock_event::Asked;
use evermind_lock::names::Resource;

use crate::histogram::Histogram;
use crate::lock_record::LockRecord;
use crate::period::Counts;

/// How long something took, in ms, rounded up by at most 12.5 %. `None` where that is not known.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Times {
    /// How many there were.
    pub count: u64,
    /// Half of them took no longer.
    pub p50_ms: Option<u64>,
    /// 99 % took no longer.
    pub p99_ms: Option<u64>,
    /// 99.9 % took no longer.
    pub p999_ms: Option<u64>,
}

impl Times {
    /// `cut`: those of which only the beginning was seen.
    fn new(all: &Histogram, cut: &Histogram) -> Self {
        let quantile = |per_mille| all.quantile(cut, per_mille);
        Self {
            count: all.total() + cut.total(),
            p50_ms: quantile(500),
            p99_ms: quantile(990),
            p999_ms: quantile(999),
        }
    }
}

/// See the module's text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LockSummary {
    /// The lock.
    pub resource: Resource,
    /// How far the counts go back, in ms.
    pub reach_ms: u64,
    /// How long the cluster takes to replace its leader, in ms: the longest recent failover, or the expected one.
    pub failover_ms: u64,
    /// The newest settings with which it was acquired.
    pub asked: Asked,
    /// How often something happened.
    pub counts: Counts,
    /// How long clients held the lock that released it and never extended their lease.
    pub holds: Times,
    /// How long acquires waited for it, 0 if it was free. For those that were refused only the least is known.
    pub waits: Times,
    /// The time from a grant or an extension to the next extension, and from the last one to the release.
    pub gaps: Times,
}

impl LockSummary {
    pub(super) fn new(
        record: &mut LockRecord,
        now_ms: u64,
        reach_ms: u64,
        failover_ms: u64,
    ) -> Self {
        let recent = record.recent(now_ms);
        let nothing = Histogram::default();
        Self {
            resource: record.resource.clone(),
            reach_ms,
            failover_ms,
            asked: record.asked,
            counts: recent.counts,
            holds: Times::new(&recent.holds, &nothing),
            waits: Times::new(&recent.waits, &recent.cut_waits),
            gaps: Times::new(&recent.gaps, &nothing),
        }
    }

    /// How much of the time somebody held the lock, in percent.
    pub fn busy_percent(&self) -> u64 {
        (u64::from(self.counts.busy_ms) * 100 / self.reach_ms.max(1)).min(100)
    }
}
