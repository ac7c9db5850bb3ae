//! Administrative operations on other clients' locks and waits.

use crate::command::{EvictWaiter, ForceRelease, SetLimit};
use crate::description::{ClaimId, Description};
use crate::ids::KeyId;
use crate::key_terms::Permission;
use crate::limits::{FORCED_RELEASE_MS, PERMITS_MAX};
use crate::lock_event::{AcquireParams, LockChange};
use crate::names::Resource;
use crate::outcome::{HeldReason, Outcome, Refusal};
use crate::state::accounts::Caller;
use crate::state::locks::forced_releases::ForcedRelease;
use crate::state::locks::lock::Lock;
use crate::transition::Transition;

/// Force-releases the grant with a given fencing token. A retry gets the original outcome.
pub(super) fn release(t: &mut Transition<'_>, force: ForceRelease) -> Result<Outcome, Refusal> {
    let (resource, caller) = authorized(t, force.caller, force.resource)?;
    let token = force.fencing_token;
    t.expire_due_grants(&resource);
    crate::mutant!(ForceReleasesNext: if t.end_any_grant(&resource) { return Ok(Outcome::ForceReleased(None)) });
    let now_ms = t.now_ms();
    let lock = t.state.locks.get(&resource);
    let held = lock.and_then(|lock| Some((lock, lock.grants.with_token(token)?)));
    let held = held.filter(|(lock, grant)| t.state.end_ms(lock, grant) >= now_ms);
    let Some((lock, grant)) = held else {
        if let Some(release) = t.state.forced_releases.of_grant(&resource, token, now_ms) {
            return Ok(Outcome::ForceReleased(release.owner.clone()));
        }
        return match lock.and_then(|lock| t.state.shown(lock)) {
            None => Err(Refusal::LockNotFound),
            // The grant has expired, and its lock delay still blocks the lock.
            Some((current, _)) if current == token => {
                t.end_grant(&resource, token, LockChange::ForceReleased);
                Ok(Outcome::ForceReleased(None))
            }
            Some((current, _)) => Err(Refusal::TokenMismatch(current)),
        };
    };
    let options = lock.grants.options_of(token).clone();
    let (holder, keys) = (grant.holder.clone(), options.keys.all());
    caller.map_or(Ok(()), |caller| caller.check_keys(keys))?;
    let description = t.state.descriptions.get(&resource.lead(keys), &holder);
    let owner = description.and_then(|Description { owner, .. }| owner.clone());
    // A client that keeps its session alive sends a keep-alive within the session's TTL.
    let session = options.session.filter(|_| !holder.is_released());
    crate::mutant!(ForcedReleaseNotReported: let session = None);
    let ttl_ms = session.and_then(|id| Some(t.state.sessions.records().get(&id)?.ttl_ms));
    let kept_ms = FORCED_RELEASE_MS.max(ttl_ms.unwrap_or(0));
    let mut release = ForcedRelease {
        fencing_token: token,
        owner: owner.clone(),
        reason: force.reason,
        until_ms: grant.expires_at_ms.min(now_ms.saturating_add(kept_ms)),
        session,
    };
    if let Some(id) = session {
        (t.state.sessions).change(id, |session| session.forced_count += 1);
    }
    for resource in resource.each(keys) {
        let id = ClaimId::new(&resource, &holder);
        t.state.forced_releases.add(id, release.clone());
        release.session = None;
    }
    t.end_grant(&resource, token, LockChange::ForceReleased);
    Ok(Outcome::ForceReleased(owner))
}

pub(super) fn evict(t: &mut Transition<'_>, evict: EvictWaiter) -> Result<(), Refusal> {
    let (resource, caller) = authorized(t, evict.caller, evict.resource)?;
    let ticket = evict.ticket;
    if t.state.is_behind() && t.state.locks.waiter(&resource, ticket).is_some() {
        t.expire_due_wait(&resource, ticket);
    }
    let waiter = t.state.locks.waiter(&resource, ticket);
    let keys = waiter.ok_or(Refusal::WaiterNotFound)?.keys();
    caller.map_or(Ok(()), |caller| caller.check_keys(keys))?;
    t.refuse_wait(&resource, ticket, HeldReason::Evicted);
    Ok(())
}

/// Sets a semaphore's limit. Current holders keep their permits. Waiters that request more permits
/// than the new limit are refused.
pub(super) fn set_limit(t: &mut Transition<'_>, set: SetLimit) -> Result<Outcome, Refusal> {
    let (resource, _) = authorized(t, set.caller, set.resource)?;
    let limit = set.limit.clamp(1, PERMITS_MAX);
    t.expire_due_grants(&resource);
    t.expire_due_sharers(&resource);
    t.check_cleanup()?;
    let current = t.state.locks.get(&resource).and_then(Lock::mode);
    let current = current.map(|mode| mode.limit().ok_or(Refusal::KindMismatch));
    let current = current.transpose()?;
    if let Some(limit) = t.state.pinned_limits.limit(&resource) {
        return Err(Refusal::LimitReached(limit));
    }
    let now_ms = t.now_ms();
    if let Some(current) = current {
        t.clean_waits_above(&resource, limit.min(current));
        t.check_cleanup()?;
        t.state.locks.set_limit(&resource, limit, now_ms);
    }
    t.state.pinned_limits.put(&resource, limit, now_ms);
    let change = LockChange::LimitChanged(limit);
    t.state
        .note_lock(&resource, change, AcquireParams::default());
    let lock = t.state.locks.get(&resource);
    let permits = lock.map_or(0, |lock| lock.grants.permits());
    t.expire_all_due();
    Ok(Outcome::LimitSet { permits })
}

/// Checks that the caller may administer a lock. An operator may access any tenant's locks; an API
/// key needs the permission `force`, and is confined to its own tenant. Returns the lock's full name
/// and the authenticated caller (`None` for an operator).
pub(super) fn authorized(
    t: &mut Transition<'_>,
    caller: Option<KeyId>,
    resource: Resource,
) -> Result<(Resource, Option<Caller>), Refusal> {
    let Some(caller) = caller else {
        return Ok((resource, None));
    };
    let (accounts, wall_ms) = (&mut t.state.accounts, t.state.wall_ms);
    let caller = accounts.caller(caller, Permission::Force, Some(&resource.key), wall_ms)?;
    let (tenant, key) = (caller.tenant.clone(), resource.key);
    Ok((Resource { tenant, key }, Some(caller)))
}
