//! Counts the memory of the history, and keeps it within its limits.

use super::{Open, Store};
use crate::history::groups::tier;

/// Maximum memory of the records of all tenants, in bytes. The index of locks does not shrink,
/// and can add up to half as much. Each tenant adds up to 4 KiB.
pub const BYTES_MAX: usize = 32 << 20;
/// Maximum memory of the records of one tenant, in bytes.
pub const BYTES_PER_IDENTITY_MAX: usize = 16 << 20;

impl Store {
    /// Counts the change to the lock in `slot`, and then evicts records until the limits are met.
    pub(super) fn make_room(&mut self, slot: u32) {
        let own = self.recount(slot);
        while self.tenants[own].groups.bytes() > BYTES_PER_IDENTITY_MAX {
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
        if !self.lock(slot).ended.is_empty() {
            self.lock(slot).halve();
        } else if let Some((&(_, id), _)) = self.open.range(Open::all_of(slot)).next()
            && let Some(record) = self.take(slot, id)
        {
            self.lock(slot).note_evicted(&record);
        }
        self.recount(slot);
    }

    /// Updates the memory and the group of a changed lock, and removes the lock if it has no
    /// records. Returns the index of its tenant.
    fn recount(&mut self, slot: u32) -> usize {
        let lock = self.lock(slot);
        let index = lock.tenant;
        let bytes = lock.bytes();
        let open = lock.open;
        let ended = lock.ended.len();
        let tenant = &mut self.tenants[index];
        let before = tenant.groups.bytes();
        tenant.groups.remove(&mut self.members, slot);
        if open + ended > 0 {
            tenant
                .groups
                .add(&mut self.members, slot, tier(open, ended), bytes);
        } else if let Some(lock) = self.locks[slot as usize].take() {
            tenant.gaps.add(lock.key.as_str(), lock.complete_ms);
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
