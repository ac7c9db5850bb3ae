//! Counts the memory of the history, and keeps it within its limits.

use super::{JOB_BYTES_MAX, Store};

/// Maximum memory of the records of all tenants, in bytes. The index of locks does not shrink,
/// and can add up to half as much. Each tenant adds up to 4 KiB.
pub const BYTES_MAX: usize = 32 << 20;
/// Maximum memory of the records of one tenant, in bytes.
pub const BYTES_PER_TENANT_MAX: usize = 16 << 20;
/// The number of whole days of cluster time for which an ended record is kept.
pub const AGE_DAYS_MAX: u64 = 90;
const DAY_MS: u64 = 86_400_000;

impl Store {
    /// Counts the change to the lock in `slot`, and then evicts records until the limits are met.
    pub(super) fn make_room(&mut self, slot: u32) {
        let tenant = self.recount(slot);
        self.enforce_limits(tenant);
    }

    /// Evicts records until the jobs, the tenant `own` and all tenants are within their limits.
    pub(super) fn enforce_limits(&mut self, own: usize) {
        while self.jobs.bytes > JOB_BYTES_MAX
            && let Some(slot) = self.largest_job()
            && (self.lock(slot).halve() || self.evict_open(slot))
        {
            self.recount(slot);
        }
        while self.tenants[own].groups.bytes() > BYTES_PER_TENANT_MAX {
            self.evict(own);
        }
        // The victim has more than half as much as the largest tenant.
        while self.bytes > BYTES_MAX
            && let Some((_, tenant)) = self.by_size.last()
        {
            self.evict(*tenant);
        }
    }

    fn evict(&mut self, tenant: usize) {
        let slot = self.tenants[tenant].groups.victim();
        let lock = self.lock(slot);
        if !lock.halve() && !lock.evict_before(u64::MAX) {
            self.evict_open(slot);
        }
        self.recount(slot);
    }

    /// Evicts the first open record of a lock. Returns `false` if there is none.
    pub(super) fn evict_open(&mut self, slot: u32) -> bool {
        let first = self.open_of(slot).next().map(|(id, _)| id);
        let Some(record) = first.and_then(|id| self.take(slot, id)) else {
            return false;
        };
        self.lock(slot).note_evicted(&record);
        true
    }

    /// Evicts the records that are too old, if the cluster time `now_ms` is on a new day.
    pub(super) fn sweep(&mut self, now_ms: u64) {
        let day = now_ms / DAY_MS;
        if day <= self.head.swept_day.max(AGE_DAYS_MAX) {
            return;
        }
        self.head.swept_day = day;
        let oldest_ms = (day - AGE_DAYS_MAX) * DAY_MS;
        self.freezes.evict_before(oldest_ms);
        for slot in self.ordered_slots() {
            if self.lock(slot).evict_before(oldest_ms) {
                self.recount(slot);
            }
        }
    }

    /// Updates the memory and the group of a changed lock, and removes the lock if it has no
    /// records. Returns the index of its tenant.
    pub(super) fn recount(&mut self, slot: u32) -> usize {
        let lock = self.lock(slot);
        let index = lock.tenant;
        let bytes = lock.bytes();
        let tier = lock.tier();
        let has_records = lock.open + lock.ended.len() > 0;
        let is_job = lock.job_bytes.is_some();
        if !has_records {
            self.remove_job(slot);
        } else if let Some(counted) = &mut lock.job_bytes {
            let before = std::mem::replace(counted, bytes);
            self.jobs.bytes = self.jobs.bytes + bytes - before;
        }
        let tenant = &mut self.tenants[index];
        let before = tenant.groups.bytes();
        tenant.groups.remove(&mut self.members, slot);
        if has_records {
            if !is_job {
                tenant.groups.add(&mut self.members, slot, tier, bytes);
            }
        } else if let Some(lock) = self.locks[slot as usize].take() {
            if lock.complete.cluster_ms > 0 {
                tenant.gaps.add(lock.key.as_str(), lock.complete);
            }
            if let Some(at) = lock.section {
                self.jobs.sections[usize::from(at)].locks -= 1;
            }
            self.slots.remove(&lock.hash);
            self.free_slots.push(slot);
        }
        let after = tenant.groups.bytes();
        self.bytes = self.bytes + after - before;
        let [old, new] = [before, after].map(|bytes| (bytes | 1).ilog2());
        if old != new {
            self.by_size.remove(&(old, index));
            self.by_size.insert((new, index));
        }
        index
    }
}
