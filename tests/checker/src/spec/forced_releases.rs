//! Owner descriptions, forced releases and evictions.

use evermind_lock::command::{Description, EvictWaiter, ForceRelease, KeyId};
use evermind_lock::key_terms::Permission;
use evermind_lock::lock_event::{Forced, LockChange};
use evermind_lock::names::{Holder, Owner, Reason, Resource};
use evermind_lock::outcome::{HeldReason, Outcome, Refusal};
use evermind_lock::record::{ClaimId, RecordKey};

use super::licences::Caller;
use super::limits::shares::has_room;
use super::limits::{
    FORCED_RELEASE_MS, FORCED_RELEASES_MAX, FORCED_RELEASES_PER_LOCK_MAX,
    FORCED_RELEASES_PER_TENANT_MAX, LEASE_MS_MAX,
};
use super::multi_key::locks_of;
use super::{Ends, Model, Subject, no};
use crate::records::{ForcedReleaseRecord, HeldRecord, OptionsRecord, TableRecord};

type Claim = (Resource, Holder);

impl Model {
    /// Stores the description of a new holder or waiter under `first`, until its grant or wait ends.
    pub(super) fn claim(
        &mut self,
        first: &Resource,
        locks: &[Resource],
        holder: &Holder,
        says: &Description,
    ) {
        for lock in locks {
            self.forget_forced(&(lock.clone(), holder.clone()));
        }
        if !says.is_empty() {
            self.descriptions
                .insert((first.clone(), holder.clone()), says.clone());
        }
    }

    /// The records of descriptions and of forced releases.
    pub(super) fn claim_records(&self) -> impl Iterator<Item = (RecordKey, TableRecord)> {
        let id = |(resource, holder): &Claim| ClaimId {
            resource: resource.clone(),
            holder: holder.clone(),
        };
        let present = self.descriptions.iter().map(move |(claim, says)| {
            let record = TableRecord::Description(says.clone());
            (RecordKey::Description(id(claim)), record)
        });
        let forced = self.forced.iter().map(move |(claim, forced)| {
            let record = TableRecord::ForcedRelease(forced.clone());
            (RecordKey::ForcedRelease(id(claim)), record)
        });
        present.chain(forced)
    }

    pub(super) fn forget_forced(&mut self, claim: &Claim) {
        if let Some(forced) = self.forced.remove(claim) {
            let deadline = (Ends::ForcedRelease, forced.until_ms, forced.token);
            self.deadlines.remove(&deadline);
            // The former holder of several locks is told for each of them.
            let mut others = self.forced.iter();
            let next = others.find(|(_, other)| other.token == forced.token);
            if let Some((next, _)) = next {
                let next = Subject::Forced(next.clone());
                self.deadlines.insert(deadline, next);
            }
        }
    }

    /// The refusal for a uuid whose lock was force-released, if it was.
    pub(super) fn why_forced(&self, resource: &Resource, holder: &Holder) -> Option<Refusal> {
        let forced = self.forced.get(&(resource.clone(), holder.clone()))?;
        let is_known = forced.until_ms >= self.now_ms;
        is_known.then(|| Refusal::ForceReleased(forced.reason.clone()))
    }

    /// Authenticates a request that needs `permission`. Returns its lock, and its caller
    /// unless that is the operator.
    pub(super) fn allowed(
        &mut self,
        key: Option<KeyId>,
        permission: Permission,
        resource: &Resource,
    ) -> Result<(Resource, Option<Caller>), Refusal> {
        let Some(key) = key else {
            return Ok((resource.clone(), None));
        };
        let lock = resource.key.as_str();
        let caller = self.caller(key, Some((permission, Some(lock))))?;
        self.record_use(key);
        Ok((caller.lock(&resource.key), Some(caller)))
    }

    pub(super) fn force_release(&mut self, force: &ForceRelease, by: Option<Owner>) -> Outcome {
        let allowed = self.allowed(force.caller, Permission::Force, &force.resource);
        let (resource, caller) = match allowed {
            Ok(allowed) => allowed,
            Err(refusal) => return no(refusal),
        };
        self.process_grant(&resource);
        let token = force.fencing_token;
        let held = self
            .holding(&resource)
            .and_then(|holding| holding.held.get(&token));
        let live = held.filter(|held| self.last_ms(held) >= self.now_ms);
        let released = |owner, closed_ms| Outcome::ForceReleased { owner, closed_ms };
        let Some(held) = live.cloned() else {
            let mut known = self.forced.iter().filter(|((of, _), _)| *of == resource);
            let same = known.find(|(_, known)| known.token == token);
            let same = same.filter(|(_, known)| known.until_ms >= self.now_ms);
            return match (same, self.named_in_refusals(&resource)) {
                (Some((_, known)), _) => released(known.owner.clone(), 0),
                // The lock is in the lock delay that followed this lease.
                (None, Some((other, _))) if other == token && force.is_immediate => {
                    self.end_grant(&resource, token, LockChange::ForceReleased);
                    released(None, 0)
                }
                (None, Some((other, until_ms))) if other == token => {
                    released(None, until_ms - self.now_ms)
                }
                (None, Some((other, _))) => no(Refusal::TokenMismatch(other)),
                (None, None) => no(Refusal::LockNotFound),
            };
        };
        let keys = held.terms.keys.as_ref();
        if let Some(Err(refusal)) = caller.map(|caller| caller.check_prefix(keys)) {
            return no(refusal);
        }
        let first = self.kept_under(&resource);
        let holder = &held.grant.holder;
        let says = self.descriptions.get(&(first.clone(), holder.clone()));
        let owner = says.and_then(|says| says.owner.clone());
        let closed_ms =
            (self.last_ms(&held) - self.now_ms).saturating_add(held.terms.lock_delay_ms);
        // The time after a release with `after` has no holder.
        let opens = force.is_immediate || *holder == Holder::released(token);
        if !opens && closed_ms > LEASE_MS_MAX {
            return no(Refusal::NeedsImmediate);
        }
        if !holder.is_forced() {
            self.keep_notice(&first, &held, owner.clone(), &force.reason);
        }
        if opens {
            self.end_grant(&resource, token, LockChange::ForceReleased);
        } else if !holder.is_forced() {
            self.close_for(&first, &held, closed_ms);
        }
        if let Some(by) = by {
            let reason = Some(force.reason.clone());
            self.tell_cause(token, &Forced { by, reason });
        }
        released(owner, if opens { 0 } else { closed_ms })
    }

    /// Ends a grant for its client. Its keys or permits stay taken for `closed_ms`.
    fn close_for(&mut self, first: &Resource, held: &HeldRecord, closed_ms: u64) {
        let HeldRecord { grant, terms } = held;
        let held_ms = Some(self.now_ms - grant.origin.granted_ms);
        let change = LockChange::ForceReleased(grant.token);
        for event in self.tell(&locks_of(first, terms), &grant.holder, terms.mode, change) {
            event.held_ms = held_ms;
        }
        let holding = self.holdings.get_mut(first).expect("the lock is held");
        let held = holding.held.get_mut(&grant.token).expect("it is granted");
        held.terms = OptionsRecord {
            mode: terms.mode,
            keys: terms.keys.clone(),
            pool: terms.pool.clone(),
            ..OptionsRecord::default()
        };
        let until_ms = self.now_ms + closed_ms;
        self.release_later(first, &grant.holder, Holder::forced, until_ms);
    }

    /// Keeps the notice of a forced release for the former holder.
    fn keep_notice(
        &mut self,
        first: &Resource,
        HeldRecord { grant, terms }: &HeldRecord,
        owner: Option<Owner>,
        reason: &Reason,
    ) {
        let token = grant.token;
        // A session is not told about a lock that it has released.
        let session = terms.session.filter(|_| !grant.holder.is_released());
        let mut kept_ms = FORCED_RELEASE_MS;
        if let Some(session) = session.and_then(|id| self.sessions.get_mut(&id)) {
            session.forced_count += 1;
            kept_ms = kept_ms.max(session.ttl_ms);
        }
        let mut forced = ForcedReleaseRecord {
            token,
            owner,
            reason: reason.clone(),
            until_ms: grant.expires_ms.min(self.now_ms + kept_ms),
            session,
        };
        for lock in locks_of(first, terms) {
            let claim = (lock, grant.holder.clone());
            self.forget_forced(&claim);
            if let Some(first) = self.displaced_by(&claim.0) {
                self.forget_forced(&first);
            }
            let deadline = (Ends::ForcedRelease, forced.until_ms, token);
            let subject = Subject::Forced(claim.clone());
            self.deadlines.entry(deadline).or_insert(subject);
            self.forced.insert(claim, forced.clone());
            forced.session = None;
        }
    }

    /// The kinds of a grant that has just been force-released, and whose lock is still closed.
    pub(crate) fn kinds_of_forced(&self, token: u64) -> Vec<&'static str> {
        let mut kinds = self.kinds_of_grant(token);
        let mut notices = self
            .forced
            .iter()
            .filter(|(_, forced)| forced.token == token);
        let has_session = notices.clone().any(|(_, forced)| forced.session.is_some());
        let has_value = notices.any(|((_, holder), _)| *holder == Holder::of_value(token));
        kinds.extend(has_session.then_some("in a session"));
        kinds.extend(has_value.then_some("of a Redis lock"));
        kinds
    }

    /// Returns `true` if a forced release keeps a lock closed.
    pub(crate) fn has_forced_grant(&self) -> bool {
        let mut grants = self
            .holdings
            .values()
            .flat_map(|holding| holding.held.values());
        grants.any(|held| held.grant.holder.is_forced())
    }

    fn displaced_by(&self, new: &Resource) -> Option<Claim> {
        let first_of = |counts: &dyn Fn(&Resource) -> bool, most: usize| {
            let these = self.forced.iter().filter(|((lock, _), _)| counts(lock));
            let first = these
                .clone()
                .min_by_key(|(_, forced)| (forced.until_ms, forced.token));
            first
                .filter(|_| these.count() >= most)
                .map(|(claim, _)| claim.clone())
        };
        let is_own = |lock: &Resource| lock.tenant == new.tenant;
        let own = self.forced.keys().filter(|(lock, _)| is_own(lock)).count();
        let has_share = has_room((own, self.forced.len()), 1, FORCED_RELEASES_MAX);
        let own_max = if has_share {
            FORCED_RELEASES_PER_TENANT_MAX
        } else {
            0
        };
        first_of(&|lock| lock == new, FORCED_RELEASES_PER_LOCK_MAX)
            .or_else(|| first_of(&is_own, own_max))
            .or_else(|| first_of(&|_| true, FORCED_RELEASES_MAX))
    }

    pub(super) fn evict(&mut self, evict: &EvictWaiter) -> Outcome {
        let (resource, caller) =
            match self.allowed(evict.caller, Permission::Force, &evict.resource) {
                Ok(allowed) => allowed,
                Err(refusal) => return no(refusal),
            };
        if self.is_behind() && self.waiter_at(&resource, evict.ticket).is_some() {
            self.process_waiter(&resource, evict.ticket);
        }
        let Some(waiter) = self.waiter_at(&resource, evict.ticket) else {
            return no(Refusal::WaiterNotFound);
        };
        let keys = waiter.terms.named();
        if let Some(Err(refusal)) = caller.map(|caller| caller.check_prefix(keys)) {
            return no(refusal);
        }
        self.end_wait(&resource, evict.ticket, HeldReason::Evicted);
        Outcome::Done
    }
}
