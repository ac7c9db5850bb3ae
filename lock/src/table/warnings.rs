//! Finds long waits and expiring credentials, for the metrics and `evermind doctor`.

use std::collections::BTreeSet;
use std::ops::Bound;

use super::LockTable;
use crate::collections::At;
use crate::description::Description;
use crate::ids::KeyId;
use crate::lock_event::{LockChange, LockEvent, WaitEnd};
use crate::names::{Resource, TenantId};
use crate::warning::{Expiry, LongWait};

/// The shortest wait that is reported, in ms. Shorter ones cost only a comparison.
const WAIT_MS_MIN: u64 = 10_000;
/// The time after its last use for which an API key is in use, in ms. It covers a weekly job.
const IN_USE_MS: u64 = 8 * DAY_MS;
/// The time for which an expiry is still reported, in ms, so that its alert does not end just as the
/// jobs begin to fail.
const EXPIRED_MS: u64 = DAY_MS;
const DAY_MS: u64 = 86_400_000;

/// A search for the longest wait, which [`LockTable::search_waits`] carries out in steps.
#[derive(Debug)]
pub struct WaitSearch<'a> {
    tenant: Option<&'a TenantId>,
    prefix: &'a str,
    now_ms: u64,
    /// The tenant and the arrival at which the next step starts.
    next: Option<(TenantId, At)>,
    /// The longest wait so far. The search replaces it only with a longer one.
    pub longest: Option<LongWait>,
}

impl<'a> WaitSearch<'a> {
    /// Begins a search among the waiters of `tenant`, or else of all tenants, whose first keys start
    /// with `prefix`. Their waits are measured up to the cluster time `now_ms`.
    pub fn new(tenant: Option<&'a TenantId>, prefix: &'a str, now_ms: u64) -> Self {
        Self {
            tenant,
            prefix,
            now_ms,
            next: tenant.map(|tenant| (tenant.clone(), (0, 0))),
            longest: None,
        }
    }
}

impl LockTable {
    /// Continues `search` with up to `limit` waiters, and returns `true` if it is complete. It reads
    /// a tenant's waiters oldest first, and only while one could have the longest wait.
    pub fn search_waits(&self, search: &mut WaitSearch<'_>, mut limit: usize) -> bool {
        let (first, mut start) = search.next.take().unzip();
        let first = first.map_or(Bound::Unbounded, Bound::Included);
        let last = search.tenant.cloned();
        let last = last.map_or(Bound::Unbounded, Bound::Included);
        let resumed = first.clone();
        for (tenant, arrivals) in self.state.locks.index.arrivals.groups((first, last)) {
            let start = start.take();
            let start = start.filter(|_| resumed.as_ref() == Bound::Included(tenant));
            for &((joined_ms, ticket), ref key) in arrivals.iter_from(start.unwrap_or_default()) {
                if limit == 0 {
                    search.next = Some((tenant.clone(), (joined_ms, ticket)));
                    return false;
                }
                limit -= 1;
                let longest = search.longest.as_ref();
                let above_ms = longest.map_or(WAIT_MS_MIN - 1, |wait| wait.waited_ms);
                if search.now_ms.saturating_sub(joined_ms) <= above_ms {
                    break;
                }
                if key.as_str().starts_with(search.prefix) {
                    let (tenant, key) = (tenant.clone(), key.clone());
                    let wait = self.long_wait(&Resource { tenant, key }, ticket, search.now_ms);
                    let longer = wait.filter(|wait| wait.waited_ms > above_ms);
                    search.longest = longer.or(search.longest.take());
                }
            }
        }
        true
    }

    /// Returns the wait with `ticket` at the cluster time `now_ms`, if it is long.
    fn long_wait(&self, lead: &Resource, ticket: u64, now_ms: u64) -> Option<LongWait> {
        let waiter = self.state.locks.waiter(lead, ticket)?;
        let description = self.state.descriptions.get(lead, &waiter.holder);
        let locks: Vec<_> = lead.each(waiter.keys()).collect();
        let locks = locks.iter().map(|lock| &**lock);
        self.counted_wait(locks, description, waiter.joined_ms, now_ms)
    }

    /// Returns the long waits that the events of the last applied entry have ended.
    pub fn ended_waits<'a>(
        &'a self,
        events: &'a [(u64, LockEvent)],
    ) -> impl Iterator<Item = LongWait> {
        // A request for several keys has an event for each.
        let requests = events.chunk_by(|(_, one), (_, next)| one.change == next.change);
        requests.filter_map(|events| {
            let (_, event) = events.first()?;
            if event.waited_ms()? < WAIT_MS_MIN
                || matches!(event.change, LockChange::WaitEnded(_, WaitEnd::OtherMember))
            {
                return None;
            }
            let locks = events.iter().map(|(_, event)| &event.resource);
            let (since_ms, now_ms) = (event.asked.since_ms, event.at_ms);
            Some(LongWait {
                ended_ms: Some(now_ms),
                ..self.counted_wait(locks, event.description(), since_ms, now_ms)?
            })
        })
    }

    /// Returns the part of a wait for `locks` that nobody has intended, if it is long.
    fn counted_wait<'a>(
        &self,
        mut locks: impl Iterator<Item = &'a Resource> + Clone,
        description: Option<&Description>,
        mut since_ms: u64,
        now_ms: u64,
    ) -> Option<LongWait> {
        let freezes = &self.state.freezes;
        if description.is_some_and(Description::is_candidate)
            || locks.clone().any(|lock| freezes.is_frozen(lock))
        {
            return None;
        }
        for lock in locks.clone() {
            since_ms = freezes.last_end_ms(lock, since_ms).unwrap_or(since_ms);
        }
        let waited_ms = now_ms.saturating_sub(since_ms);
        let first = locks.next().filter(|_| waited_ms >= WAIT_MS_MIN)?;
        Some(LongWait {
            resource: first.clone(),
            owner: description.and_then(|description| description.owner.clone()),
            waited_ms,
            ended_ms: None,
        })
    }

    /// Returns the expiries of the API keys that are in use at the date `wall_ms`, and of their
    /// licences. With `only`, returns those of that key, even if it is unused.
    pub fn expiries(&self, only: Option<KeyId>, wall_ms: u64) -> Vec<Expiry> {
        let accounts = &self.state.accounts;
        let is_current = |ms: &u64| wall_ms.saturating_sub(*ms) < EXPIRED_MS;
        let mut found = Vec::new();
        let mut licences = BTreeSet::new();
        for (id, licence) in accounts.keys_in_use(only, wall_ms.saturating_sub(IN_USE_MS)) {
            let record = accounts.licences().get(&licence);
            let Some(record) = record.filter(|record| record.revoked_ms.is_none()) else {
                continue;
            };
            let mut add = |expires_ms, key| {
                found.push(Expiry {
                    expires_ms,
                    licence,
                    licence_name: record.name.clone(),
                    key,
                });
            };
            if let Some(terms) = accounts.key_terms().get(&id)
                && let Some(ms) = terms.expires_ms.filter(is_current)
            {
                add(ms, Some((id, terms.name.clone())));
            }
            if let Some(ms) = record.expires_ms.filter(is_current)
                && licences.insert(licence)
            {
                add(ms, None);
            }
        }
        found
    }
}
