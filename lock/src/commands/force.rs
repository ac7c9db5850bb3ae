//! What an operator, or an API key with that permission, does to the locks and waits of others.

use crate::command::{EvictWaiter, ForceRelease, SetLimit};
use crate::description::{ClaimId, Description};
use crate::ids::KeyId;
use crate::key_terms::Permission;
use crate::limits::PERMITS_MAX;
use crate::lock_event::LockChange;
use crate::names::Resource;
use crate::outcome::{HeldReason, Outcome, Refusal};
use crate::state::locks::lock::Lock;
use crate::transition::Transition;

/// Ends one grant, and no later one of the same lock. Coming again, it is answered as the first time.
pub(super) fn release(t: &mut Transition<'_>, force: ForceRelease) -> Result<Outcome, Refusal> {
    let (resource, token) = (
        authorized(t, force.caller, force.resource)?,
        force.fencing_token,
    );
    t.expire_due_grants(&resource);
    crate::mutant!(ForceReleasesNext: if t.end_any_grant(&resource) { return Ok(Outcome::ForceReleased(None)) });
    let now_ms = t.now_ms();
    let lock = t.state.locks.get(&resource);
    let grant = lock.and_then(|lock| lock.grants.with_token(token));
    let grant = grant.filter(|_| t.state.left_ms(&resource, token).is_some());
    let Some(grant) = grant else {
        if let Some(release) = t.state.forced_releases.of_grant(&resource, token, now_ms) {
            return Ok(Outcome::ForceReleased(release.owner.clone()));
        }
        return match lock.and_then(|lock| t.state.shown(lock)) {
            None => Err(Refusal::LockNotFound),
            // Its lease has expired, and the lock is still closed.
            Some((present, _)) if present == token => {
                t.end_grant(&resource, token, LockChange::ForceReleased);
                Ok(Outcome::ForceReleased(None))
            }
            Some((present, _)) => Err(Refusal::TokenMismatch(present)),
        };
    };
    let (holder, expires_at_ms) = (grant.holder.clone(), grant.expires_at_ms);
    let description = t.state.descriptions.get(&resource, &holder);
    let owner = description.and_then(|Description { owner, .. }| owner.clone());
    let keys = lock.and_then(|lock| lock.grants.keys()).cloned();
    t.for_each_key(&resource, keys.as_ref(), |t, resource| {
        let (id, ended) = (ClaimId::new(resource, &holder), (token, expires_at_ms));
        let why = (owner.clone(), force.reason.clone());
        t.state.forced_releases.add(id, ended, why, now_ms);
    });
    t.end_grant(&resource, token, LockChange::ForceReleased);
    Ok(Outcome::ForceReleased(owner))
}

/// Ends one wait.
pub(super) fn evict(t: &mut Transition<'_>, evict: EvictWaiter) -> Result<Outcome, Refusal> {
    let (resource, ticket) = (authorized(t, evict.caller, evict.resource)?, evict.ticket);
    if t.state.is_behind() && t.state.locks.waiter(&resource, ticket).is_some() {
        t.expire_due_wait(&resource, ticket);
    }
    if t.state.locks.waiter(&resource, ticket).is_none() {
        return Err(Refusal::WaiterNotFound);
    }
    t.refuse_wait(&resource, ticket, HeldReason::Evicted);
    Ok(Outcome::Done)
}

/// Sets the limit of a semaphore. Holders keep their permits; requests that wait for more than the limit end.
pub(super) fn set_limit(t: &mut Transition<'_>, set: SetLimit) -> Result<Outcome, Refusal> {
    let resource = authorized(t, set.caller, set.resource)?;
    let limit = set.limit.clamp(1, PERMITS_MAX);
    t.expire_due_grants(&resource);
    let present = t.state.locks.get(&resource).and_then(Lock::share);
    let present = present.map(|share| share.limit().ok_or(Refusal::KindMismatch));
    let present = present.transpose()?;
    if let Some(limit) = t.state.pinned_limits.limit(&resource) {
        return Err(Refusal::LimitReached(limit));
    }
    let now_ms = t.now_ms();
    if let Some(present) = present {
        t.end_over_waits_above(&resource, limit.min(present));
        t.state.locks.set_limit(&resource, limit, now_ms);
    }
    t.state.pinned_limits.put(&resource, limit, now_ms);
    let lock = t.state.locks.get(&resource);
    let permits = lock.map_or(0, |lock| lock.grants.permits());
    t.expire_all_due();
    Ok(Outcome::LimitSet { permits })
}

/// An API key works in its own identity only, the operator in all.
fn authorized(
    t: &mut Transition<'_>,
    caller: Option<KeyId>,
    resource: Resource,
) -> Result<Resource, Refusal> {
    let Some(caller) = caller else {
        return Ok(resource);
    };
    let (accounts, wall_ms) = (&mut t.state.accounts, t.state.wall_ms);
    let caller = accounts.caller(caller, Permission::Force, Some(&resource.key), wall_ms)?;
    Ok(Resource {
        identity: caller.identity,
        key: resource.key,
    })
}
