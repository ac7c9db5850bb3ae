//! What happened to one lock in a quarter of an hour.

use crate::histogram::Histogram;

/// In cluster time, in ms.
pub(super) const PERIOD_MS: u64 = 15 * 60 * 1_000;

#[derive(Debug, Clone, Default)]
pub(super) struct Period {
    pub(super) counts: Counts,
    /// Of grants that their clients released and had never extended.
    pub(super) holds: Histogram,
    /// From the first request to the grant; 0 if it was granted at once.
    pub(super) waits: Histogram,
    /// Of those that ended without the lock.
    pub(super) cut_waits: Histogram,
    /// From a grant or an extension to the next extension, and from the last one to the release.
    pub(super) gaps: Histogram,
}

/// How often something happened to a lock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Grants.
    pub grants: u32,
    /// Those of them that had to wait.
    pub waited: u32,
    /// Acquires whose window passed without the lock.
    pub refused: u32,
    /// Acquires that did not want to wait, and did not get the lock.
    pub refused_at_once: u32,
    /// Waits whose clients went away, or that someone else ended.
    pub gave_up: u32,
    /// Grants whose lease has expired.
    pub expired: u32,
    /// Extensions and releases that came after their grant had ended. Most are from a client that worked for longer than its
    /// lease.
    pub too_late: u32,
    /// Grants that someone else released.
    pub forced: u32,
    /// Extensions.
    pub extended: u32,
    /// The most clients that waited at the same time.
    pub longest_queue: u32,
    /// The longest hold of a grant that was released and never extended, in ms.
    pub longest_hold_ms: u32,
    /// How long somebody held it, in ms.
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
