//! Pools: requests for any one of several keys.
//!
//! The waiter is stored like a multi-key waiter, but each queue treats it as a request for that key
//! alone. The grant is an exclusive grant of one member.

use super::Locks;
use super::pool_grants::PoolGrant;
use crate::key_set::KeySet;
use crate::names::Resource;

/// 2^64 divided by the golden ratio (Knuth, TAOCP vol. 3, section 6.4: Fibonacci hashing).
const GOLDEN: u64 = 0x9E37_79B9_7F4A_7C15;

impl Locks {
    /// Returns the member that a request with this queue ticket would get now; `None` if no member
    /// is free for it. `lead` is any lock of the tenant.
    ///
    /// The next fencing token selects among the free members. A plain remainder would select the
    /// same member each time if a job takes as many locks as its pool has members.
    pub(crate) fn choose_member(
        &self,
        lead: &Resource,
        pool: &KeySet,
        ticket: u64,
        is_frozen: impl Fn(&Resource) -> bool,
    ) -> Option<Resource> {
        crate::mutant!(PoolTakesReservedMember: let ticket = 0);
        let is_free = |member: &Resource| {
            self.get(member).is_none_or(|lock| lock.is_free_for(ticket))
                && (!is_frozen(member) || crate::mutant!(PoolTakesFrozenMember))
        };
        let members = pool.iter().map(|key| lead.with_key(key));
        let free: Vec<_> = members.filter(is_free).collect();
        let fraction = u128::from(self.next_token().wrapping_mul(GOLDEN));
        let at = usize::try_from((fraction * free.len() as u128) >> 64).ok()?;
        free.into_iter().nth(at)
    }

    /// Returns the number of members if a client holds this lock from a pool, and otherwise 0.
    pub(crate) fn pool_size(&self, resource: &Resource) -> u32 {
        if self.index.pool_grants.is_empty() {
            return 0;
        }
        let grant = self.get(resource).and_then(PoolGrant::of);
        grant.map_or(0, |grant| grant.pool.count())
    }
}
