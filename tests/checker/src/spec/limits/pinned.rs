//! Pinned limits: an explicitly set semaphore limit overrides the limit in requests.

use evermind_lock::claim::LockMode;
use evermind_lock::command::SetLimit;
use evermind_lock::key_terms::Permission;
use evermind_lock::lock_event::{LockChange, WaitEnd};
use evermind_lock::names::Resource;
use evermind_lock::outcome::{Limit, Outcome, Refusal};

use super::shares::has_room;
use super::{PERMITS_MAX, PINNED_LIMIT_MS, PINNED_LIMITS_MAX, PINNED_LIMITS_PER_TENANT_MAX};
use crate::records::WaiterRecord;
use crate::spec::{Ends, Model, Subject, no};

/// The mode with its semaphore limit replaced by `limit`.
fn with_limit(mode: LockMode, limit: u32) -> LockMode {
    match mode {
        LockMode::Permits { permits, .. } => LockMode::Permits { permits, limit },
        LockMode::Exclusive | LockMode::Shared => mode,
    }
}

impl WaiterRecord {
    /// Returns `true` if the waiter requests more permits than the semaphore's limit.
    pub(in crate::spec) fn wants_too_much(&self) -> bool {
        matches!(self.terms.mode, LockMode::Permits { permits, limit } if permits > limit)
    }
}

impl Model {
    fn is_in_use(&self, resource: &Resource) -> bool {
        self.holding(resource).is_some() || self.queue_length(resource) > 0
    }

    /// Applies the pinned limit to a requested mode, and keeps the pin for another day.
    pub(in crate::spec) fn with_pinned_limit(
        &mut self,
        resource: &Resource,
        mode: LockMode,
    ) -> LockMode {
        let is_in_use = self.is_in_use(resource);
        match (self.pinned.get_mut(resource), mode) {
            (Some((limit, until_ms)), LockMode::Permits { .. })
                if is_in_use || *until_ms >= self.now_ms =>
            {
                *until_ms = self.now_ms + PINNED_LIMIT_MS;
                with_limit(mode, *limit)
            }
            _ => mode,
        }
    }

    /// The semaphores whose pinned limits have expired, earliest first.
    pub(in crate::spec) fn expired_pins(&self) -> impl Iterator<Item = Resource> {
        let all = self
            .pinned
            .iter()
            .map(|(lock, (_, until_ms))| (*until_ms, lock));
        let mut expired: Vec<_> = all
            .filter(|(until_ms, _)| *until_ms < self.now_ms)
            .collect();
        expired.sort_unstable();
        expired.into_iter().map(|(_, lock)| lock.clone())
    }

    /// Drops a pinned limit, unless the semaphore still has holders or waiters.
    pub(in crate::spec) fn unpin(&mut self, resource: &Resource) {
        if !self.is_in_use(resource) {
            self.pinned.remove(resource);
        } else if let Some((_, until_ms)) = self.pinned.get_mut(resource) {
            *until_ms = self.now_ms + PINNED_LIMIT_MS;
        }
    }

    pub(in crate::spec) fn set_limit(&mut self, set: &SetLimit) -> Outcome {
        let resource = match self.allowed(set.caller, Permission::Force, &set.resource) {
            Ok((resource, _)) => resource,
            Err(refusal) => return no(refusal),
        };
        self.process_grant(&resource);
        self.clean_holders(&resource);
        if let Err(refusal) = self.check_cleanup() {
            return no(refusal);
        }
        let present = self.present_share(&resource).map(LockMode::limit);
        if present == Some(None) {
            return no(Refusal::KindMismatch);
        }
        let all = self.pinned.keys().map(|lock| &lock.tenant);
        let own = all.filter(|tenant| **tenant == resource.tenant).count();
        let is_full = own >= PINNED_LIMITS_PER_TENANT_MAX
            || !has_room((own, self.pinned.len()), 1, PINNED_LIMITS_MAX);
        if is_full && !self.pinned.contains_key(&resource) {
            return no(Refusal::LimitReached(Limit::PinnedLimits));
        }
        let limit = set.limit.clamp(1, PERMITS_MAX);
        if let Some(Some(present)) = present {
            self.clean_waits_above(&resource, limit.min(present));
            if let Err(refusal) = self.check_cleanup() {
                return no(refusal);
            }
            self.change_limit(&resource, limit);
        }
        let until_ms = self.now_ms + PINNED_LIMIT_MS;
        self.pinned.insert(resource.clone(), (limit, until_ms));
        self.tell_of(resource.clone(), LockChange::LimitChanged(limit), None);
        let held = self.holding(&resource).into_iter();
        let held = held.flat_map(|holding| holding.held.values());
        let permits = held.map(|held| u64::from(held.terms.mode.permits())).sum();
        Outcome::LimitSet { permits }
    }

    /// Ends the due waits for more than `limit` permits, so that they keep their original reason.
    /// A settled request may get either reason, because its client does not read it.
    fn clean_waits_above(&mut self, resource: &Resource, limit: u32) {
        let queue = self.queues.get(resource).into_iter().flatten();
        let above = queue.filter(|(_, waiter)| waiter.terms.mode.permits() > limit);
        for ticket in above.map(|(ticket, _)| *ticket).collect::<Vec<_>>() {
            let waiter = self.waiter_at(resource, ticket);
            if waiter.is_some_and(|waiter| self.has_lapsed(waiter)) && self.may_clean(1) {
                self.process_waiter(resource, ticket);
            }
        }
    }

    fn change_limit(&mut self, resource: &Resource, limit: u32) {
        // Holders keep their permits.
        if let Some(holding) = self.holdings.get_mut(resource) {
            for held in holding.held.values_mut() {
                held.terms.mode = with_limit(held.terms.mode, limit);
            }
        }
        // Waits for more permits than the new limit end as of the previous ms.
        let last_ms = self.now_ms.saturating_sub(1);
        for (ticket, waiter) in self.queues.get_mut(resource).into_iter().flatten() {
            waiter.terms.mode = with_limit(waiter.terms.mode, limit);
            if !waiter.wants_too_much() {
                continue;
            }
            self.deadlines
                .remove(&(Ends::Window, waiter.ends_ms(), *ticket));
            waiter.polled = waiter.polls(self.now_ms);
            waiter.retry_attempts = waiter.polled;
            waiter.joined_ms = waiter.joined_ms.min(last_ms);
            waiter.window_ms = last_ms - waiter.joined_ms;
            self.deadlines.insert(
                (Ends::Window, last_ms, *ticket),
                Subject::Lock(resource.clone()),
            );
        }
        self.schedule(resource);
    }

    /// Ends a wait for more permits than the lowered limit allows.
    pub(in crate::spec) fn end_wait_for_too_much(&mut self, resource: &Resource, ticket: u64) {
        let Some(waiter) = self.give_up(resource, ticket, WaitEnd::LimitLowered) else {
            return;
        };
        let attempts = waiter.attempts_after_window();
        self.charge_rest(&waiter, attempts);
        let limit = waiter.terms.mode.limit().unwrap_or_default();
        for request in waiter.requests() {
            self.due_ms.insert(request.operation, waiter.ends_ms() + 1);
            let outcome = no(Refusal::LimitMismatch { limit, attempts });
            self.end_request(request, resource, &outcome);
        }
        self.drop_kept_of(resource, &waiter);
    }
}
