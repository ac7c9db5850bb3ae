//! Views of held locks, one at a time and in pages.

use std::borrow::Cow;
use std::iter;
use std::ops::Bound;

use super::TableView;
use crate::claim::{KeySelection, LockMode};
use crate::collections::CowMap;
use crate::description::{ClaimId, Description};
use crate::ids::SessionId;
use crate::limits::LEASE_MS_MAX;
use crate::names::{Holder, Key, Resource, TenantId};
use crate::session::Session;
use crate::state::locks::grant::{Grant, remaining_ms};
use crate::state::locks::lock::Lock;
use crate::state::locks::waiter::Waiter;
use crate::state::sessions::end_ms;
use crate::view::{
    GRANTS_SHOWN_MAX, GrantView, LockFilter, LockView, LocksPage, PAGE_BYTES, PageSize, QueueView,
    WaiterView, shown_bytes,
};

/// A filtered page ends once it has examined this many bytes, as [`shown_bytes`] counts them. It
/// finishes its last lock.
const EXAMINED_BYTES_MAX: usize = 4 * PAGE_BYTES;

/// Returns `true` unless the wait has ended, and only its removal is outstanding.
pub(super) fn is_waiting(
    waiter: &Waiter,
    sessions: &CowMap<SessionId, Session>,
    now_ms: u64,
) -> bool {
    let may_wait = |id| sessions.get(&id).map_or(0, Session::waits_over_ms) > now_ms;
    waiter.ends_ms() >= now_ms && waiter.session().is_none_or(may_wait)
}

pub(super) fn waiter_view(
    waiter: &Waiter,
    description: Option<&Description>,
    now_ms: u64,
) -> WaiterView {
    WaiterView {
        ticket: waiter.ticket,
        description: description.cloned().unwrap_or_default(),
        waited_ms: now_ms.saturating_sub(waiter.joined_ms),
        fifo: waiter.fifo,
        mode: waiter.mode(),
        keys: waiter.options().keys.clone(),
        connected: !waiter.attached.is_empty(),
        is_suspended: waiter.is_suspended,
    }
}

/// Returns the view of a lock; `None` if it has no live grant. `end_ms` returns a grant's expiry.
pub(super) fn view(
    key: &Key,
    lock: &Lock,
    now_ms: u64,
    grants_max: usize,
    end_ms: impl Fn(&Grant) -> u64,
    describe: impl Fn(&Holder) -> Option<Description>,
) -> Option<LockView> {
    let show = |grant: &Grant| GrantView {
        fencing_token: grant.fencing_token,
        expires_in_ms: remaining_ms(end_ms(grant), now_ms),
        fifo: grant.fifo,
        description: describe(&grant.holder).unwrap_or_default(),
        mode: lock.grants.options_of(grant.fencing_token).mode,
        keys: lock.grants.options_of(grant.fencing_token).keys.clone(),
        held_ms: Some(grant.origin.held_ms(now_ms)),
        api_key: Some(grant.origin.api_key),
        is_released: grant.holder.is_released(),
        is_forced: grant.holder.is_forced(),
        stage: (lock.grants.stage_of(&grant.holder)).and_then(|stage| stage.view(now_ms)),
    };
    let (mut grants, mut holders, mut permits) = (Vec::new(), 0, 0);
    for grant in lock.grants.iter().filter(|grant| end_ms(grant) >= now_ms) {
        holders += 1;
        permits += u64::from(lock.grants.options_of(grant.fencing_token).mode.permits());
        if grants.len() < grants_max {
            grants.push(show(grant));
        }
    }
    if let Some((until_ms, fencing_token)) = lock.grants.delay()
        && let Some(expires_in_ms) = until_ms.checked_sub(now_ms)
    {
        grants.push(GrantView {
            fencing_token,
            expires_in_ms,
            fifo: false,
            description: Description::default(),
            mode: LockMode::Exclusive,
            keys: KeySelection::One,
            held_ms: None,
            api_key: None,
            is_released: false,
            is_forced: false,
            stage: None,
        });
    }
    (!grants.is_empty()).then(|| LockView {
        key: key.clone(),
        grants,
        holders,
        permits,
        fence_from: lock
            .grants
            .fence_from()
            .filter(|_| lock.grants.mode() == Some(LockMode::Shared)),
        waiting: lock.queue.waiting() as u64,
    })
}

impl TableView {
    pub(super) fn end_ms(&self, lock: &Lock, grant: &Grant) -> u64 {
        end_ms(&self.sessions, &lock.grants, grant)
    }

    fn description(&self, resource: &Resource, holder: &Holder) -> Option<&Description> {
        if self.descriptions.len() == 0 {
            return None;
        }
        let id = ClaimId::new(resource, holder);
        self.descriptions.get(&id)
    }

    fn lock_view(&self, resource: &Resource, lock: &Lock, grants_max: usize) -> Option<LockView> {
        let lead = resource.first_lock(lock.grants.keys());
        let describe = |holder: &Holder| self.description(&lead, holder).cloned();
        let end_ms = |grant: &Grant| self.end_ms(lock, grant);
        view(
            &resource.key,
            lock,
            self.now_ms(),
            grants_max,
            end_ms,
            describe,
        )
    }

    fn waiters<'a>(
        &'a self,
        resource: &'a Resource,
        lock: &'a Lock,
    ) -> impl Iterator<Item = (&'a Waiter, Option<&'a Description>)> {
        let queue = lock.queue.iter();
        let waiting = queue.filter(|waiter| is_waiting(waiter, &self.sessions, self.now_ms()));
        waiting.map(|waiter| {
            let lead = resource.first_lock(waiter.keys());
            (waiter, self.description(&lead, &waiter.holder))
        })
    }

    /// Returns the queue of a lock; `None` if it is empty.
    fn queue_view(&self, resource: &Resource, lock: &Lock) -> Option<QueueView> {
        let waiters: Vec<_> = (self.waiters(resource, lock).take(GRANTS_SHOWN_MAX))
            .map(|(waiter, description)| waiter_view(waiter, description, self.now_ms()))
            .collect();
        (!waiters.is_empty()).then(|| QueueView {
            key: resource.key.clone(),
            waiting: lock.queue.waiting() as u64,
            waiters,
        })
    }

    /// Tests all conditions of `filter` but the prefix, and adds the work to `examined_bytes`.
    fn is_selected(
        &self,
        resource: &Resource,
        lock: &Lock,
        filter: &LockFilter,
        examined_bytes: &mut usize,
    ) -> bool {
        if filter.search.is_empty() && !filter.is_closed_only && filter.long_except.is_none() {
            return true;
        }
        let none = Description::default();
        let mut examine = |description| *examined_bytes += shown_bytes(description, None);
        examine(&none);
        let grants = || {
            let all = lock.grants.iter();
            all.filter(|grant| self.end_ms(lock, grant) >= self.now_ms())
        };
        if let Some(api_keys) = &filter.long_except
            && !grants().next().is_some_and(|grant| {
                self.end_ms(lock, grant) - self.now_ms() > LEASE_MS_MAX
                    && !api_keys.contains(&grant.origin.api_key)
            })
        {
            return false;
        }
        if filter.is_closed_only {
            let delay = lock.grants.delay();
            let is_delayed = delay.is_some_and(|(until_ms, _)| until_ms >= self.now_ms());
            let mut grants = grants().inspect(|_| examine(&none));
            if !is_delayed && !grants.any(|grant| grant.holder.is_released()) {
                return false;
            }
        }
        let lead = resource.first_lock(lock.grants.keys());
        let texts = (grants().map(|grant| self.description(&lead, &grant.holder)))
            .chain(self.waiters(resource, lock).map(|(_, waiter)| waiter))
            .map(|description| description.unwrap_or(&none))
            .inspect(|description| examine(description))
            .flat_map(Description::searched_texts);
        let key = Cow::from(resource.key.as_str());
        filter.search.matches(iter::once(key).chain(texts))
    }

    /// Returns the locks of all tenants that a restore's hold-off does not cover, in order: those
    /// with more than 24 h left. Scans the whole table.
    pub fn long_locks(&self) -> impl Iterator<Item = (Resource, GrantView)> {
        self.locks.iter().filter_map(|(resource, lock)| {
            let grant = self.lock_view(&resource, lock, 1)?.grants.pop()?;
            (grant.expires_in_ms > LEASE_MS_MAX).then_some((resource, grant))
        })
    }

    /// Returns a page of a tenant's held locks that match `filter`, and whose keys sort after
    /// `after`. A `size` of 0 locks counts as 1. A page of a search can be short or empty without
    /// being the last. The cost does not depend on the number of other locks.
    pub fn locks(
        &self,
        tenant: &TenantId,
        filter: impl Into<LockFilter>,
        after: Option<&Key>,
        size: PageSize,
    ) -> LocksPage {
        let filter = filter.into();
        let prefix = filter.prefix.as_str();
        let mut page = LocksPage {
            locks: Vec::new(),
            queues: Vec::new(),
            next_after: None,
        };
        let Some(first) = first_key(prefix) else {
            return page;
        };
        let from = match after {
            Some(after) if *after >= first => Bound::Excluded(after),
            _ => Bound::Included(&first),
        };
        let (mut listed, mut bytes, mut examined_bytes) = (0, 0, 0);
        let mut last: Option<&Key> = None;
        let locks = self.locks.of_tenant(tenant, from);
        for (key, lock) in locks.take_while(|(key, _)| key.as_str().starts_with(prefix)) {
            let resource = &Resource {
                tenant: tenant.clone(),
                key: key.clone(),
            };
            if examined_bytes >= EXAMINED_BYTES_MAX {
                page.next_after = last.cloned();
                break;
            }
            if !self.is_selected(resource, lock, &filter, &mut examined_bytes) {
                last = Some(key);
                continue;
            }
            let view = self.lock_view(resource, lock, size.grants);
            let queue = filter.has_queues.then(|| self.queue_view(resource, lock));
            let queue = queue.flatten();
            if view.is_some() || queue.is_some() {
                if listed >= size.locks.max(1) || bytes >= size.bytes {
                    page.next_after = last.cloned();
                    break;
                }
                listed += 1;
            }
            last = Some(key);
            for grant in view.iter().flat_map(|view| &view.grants) {
                let keys = grant.keys.set().filter(|_| size.shows_keys);
                bytes += resource.key.as_str().len() + shown_bytes(&grant.description, keys);
            }
            for waiter in queue.iter().flat_map(|queue| &queue.waiters) {
                bytes += shown_bytes(&waiter.description, waiter.keys.set());
            }
            page.locks.extend(view);
            page.queues.extend(queue);
        }
        page
    }
}

/// The lowest key that can start with `prefix`; `None` if no key can.
fn first_key(prefix: &str) -> Option<Key> {
    // Keys have no control characters, so none comes before a blank.
    let first = if prefix.is_empty() { " " } else { prefix };
    Key::new(first).ok()
}
