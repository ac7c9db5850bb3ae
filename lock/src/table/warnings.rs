//! Finds long waits and expiring credentials, for the metrics and `evermind doctor`.

use std::collections::BTreeSet;

use super::LockTable;
use crate::description::Description;
use crate::freeze::FreezeState;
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

impl LockTable {
    /// Returns the ticket and the first lock of each waiter of `only`, or else of all tenants.
    pub fn tickets(&self, only: Option<&TenantId>) -> Vec<(u64, Resource)> {
        let waits = &self.state.locks.index.waits;
        let next = |tenant: &&TenantId| waits.next_group(Some(tenant)).filter(|_| only.is_none());
        let mut found = Vec::new();
        for tenant in std::iter::successors(only.or_else(|| waits.next_group(None)), next) {
            found.extend(waits.items(tenant).map(|(ticket, key)| {
                let (tenant, key) = (tenant.clone(), key.clone());
                (*ticket, Resource { tenant, key })
            }));
        }
        found
    }

    /// Returns the wait with `ticket` at the cluster time `now_ms`, if it is longer than `above_ms`.
    pub fn long_wait(
        &self,
        (ticket, lead): &(u64, Resource),
        now_ms: u64,
        above_ms: u64,
    ) -> Option<LongWait> {
        let waiter = self.state.locks.waiter(lead, *ticket)?;
        if now_ms.saturating_sub(waiter.joined_ms) <= above_ms {
            return None;
        }
        let description = self.state.descriptions.get(lead, &waiter.holder);
        let locks: Vec<_> = lead.each(waiter.keys()).collect();
        let locks = locks.iter().map(|lock| &**lock);
        let wait = self.counted_wait(locks, description, waiter.joined_ms, now_ms)?;
        (wait.waited_ms > above_ms).then_some(wait)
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
        for record in freezes.ended(&locks.clone().next()?.tenant) {
            if let FreezeState::Ended { at_ms } = record.state
                && at_ms > since_ms
                && (locks.clone()).any(|lock| record.target.covers(lock.key.as_str()))
            {
                since_ms = at_ms;
            }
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
