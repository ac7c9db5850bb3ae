//! Counters and histograms of one lock for one 15-minute period.

use crate::histogram::Histogram;

/// The length of a period. Statistics are kept by period, so that old traffic drops out of them.
pub(super) const PERIOD_MS: u64 = 15 * 60 * 1_000;

#[derive(Debug, Clone, Default)]
pub(super) struct Period {
    pub(super) counts: Counts,
    /// Hold times of grants that their holders released.
    pub(super) holds: Histogram,
    /// Times from the first request to the grant; 0 for an immediate grant.
    pub(super) waits: Histogram,
    /// Durations of the waits that ended without a grant, in ms.
    pub(super) cut_waits: Histogram,
    /// Intervals between a holder's consecutive requests: grant, extensions and release.
    pub(super) gaps: Histogram,
}

/// Event counts of one lock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Number of grants.
    pub grants: u32,
    /// Number of grants whose acquire had to wait in the queue.
    pub waited: u32,
    /// Acquires whose wait timed out.
    pub refused: u32,
    /// Non-waiting acquires that were refused.
    pub refused_at_once: u32,
    /// Waits that were cancelled by a client disconnect or by another request.
    pub gave_up: u32,
    /// Grants whose lease has expired.
    pub expired: u32,
    /// Extensions and releases of a grant that was no longer held, usually because its lease had
    /// expired.
    pub too_late: u32,
    /// Grants that were force-released.
    pub forced: u32,
    /// Number of lease extensions.
    pub extended: u32,
    /// Maximum number of simultaneous waiters.
    pub longest_queue: u32,
    /// The longest hold of a grant that was released and never extended, in ms.
    pub longest_hold_ms: u32,
    /// Total time that the lock was held, in ms.
    pub busy_ms: u32,
}

impl Counts {
    fn plus(self, other: Self) -> Self {
        Self {
            grants: self.grants.saturating_add(other.grants),
            waited: self.waited.saturating_add(other.waited),
            refused: self.refused.saturating_add(other.refused),
            refused_at_once: (self.refused_at_once).saturating_add(other.refused_at_once),
            gave_up: self.gave_up.saturating_add(other.gave_up),
            expired: self.expired.saturating_add(other.expired),
            too_late: self.too_late.saturating_add(other.too_late),
            forced: self.forced.saturating_add(other.forced),
            extended: self.extended.saturating_add(other.extended),
            longest_queue: self.longest_queue.max(other.longest_queue),
            longest_hold_ms: self.longest_hold_ms.max(other.longest_hold_ms),
            busy_ms: self.busy_ms.saturating_add(other.busy_ms),
        }
    }
}

impl Period {
    pub(super) fn plus(&self, other: &Self) -> Self {
        let mut sum = self.clone();
        sum.counts = self.counts.plus(other.counts);
        sum.holds.add_all(&other.holds);
        sum.waits.add_all(&other.waits);
        sum.cut_waits.add_all(&other.cut_waits);
        sum.gaps.add_all(&other.gaps);
        sum
    }

    #[cfg(test)]
    pub(super) fn heap_bytes(&self) -> usize {
        let all = [&self.holds, &self.waits, &self.cut_waits, &self.gaps];
        all.map(Histogram::heap_bytes).iter().sum()
    }
}
