//! Administrative operations on other clients' locks and waits.

use crate::command::{EvictWaiter, ForceRelease, SetLimit};
use crate::description::{ClaimId, Description};
use crate::ids::KeyId;
use crate::key_terms::Permission;
use crate::limits::{FORCED_RELEASE_MS, PERMITS_MAX};
use crate::lock_event::LockChange;
use crate::names::Resource;
use crate::outcome::{HeldReason, Outcome, Refusal};
use crate::state::locks::forced_releases::ForcedRelease;
use crate::state::locks::lock::Lock;
use crate::transition::Transition;

/// Force-releases the grant with a given fencing token. A retry gets the original outcome.
pub(super) fn release(t: &mut Transition<'_>, force: ForceRelease) -> Result<Outcome, Refusal> {
    let resource = authorized(t, force.caller, force.resource)?;
    let token = force.fencing_token;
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
            // The lease has expired, but its lock delay is still running.
            Some((current, _)) if current == token => {
                t.end_grant(&resource, token, LockChange::ForceReleased);
                Ok(Outcome::ForceReleased(None))
            }
            Some((current, _)) => Err(Refusal::TokenMismatch(current)),
        };
    };
    let (holder, expires_at_ms) = (grant.holder.clone(), grant.expires_at_ms);
    let description = t.state.descriptions.get(&resource, &holder);
    let owner = description.and_then(|Description { owner, .. }| owner.clone());
    let keys = lock.and_then(|lock| lock.grants.keys());
    let release = ForcedRelease {
        fencing_token: token,
        owner: owner.clone(),
        reason: force.reason,
        until_ms: expires_at_ms.min(now_ms.saturating_add(FORCED_RELEASE_MS)),
    };
    for resource in resource.each(keys) {
        let id = ClaimId::new(&resource, &holder);
        t.state.forced_releases.add(id, release.clone());
    }
    t.end_grant(&resource, token, LockChange::ForceReleased);
    Ok(Outcome::ForceReleased(owner))
}

pub(super) fn evict(t: &mut Transition<'_>, evict: EvictWaiter) -> Result<(), Refusal> {
    let (resource, ticket) = (authorized(t, evict.caller, evict.resource)?, evict.ticket);
    if t.state.is_behind() && t.state.locks.waiter(&resource, ticket).is_some() {
        t.expire_due_wait(&resource, ticket);
    }
    if t.state.locks.waiter(&resource, ticket).is_none() {
        return Err(Refusal::WaiterNotFound);
    }
    t.refuse_wait(&resource, ticket, HeldReason::Evicted);
    Ok(())
}

/// Sets a semaphore's limit. Holders keep their permits; waits that exceed the limit are refused.
pub(super) fn set_limit(t: &mut Transition<'_>, set: SetLimit) -> Result<Outcome, Refusal> {
    let resource = authorized(t, set.caller, set.resource)?;
    let limit = set.limit.clamp(1, PERMITS_MAX);
    t.expire_due_grants(&resource);
    let current = t.state.locks.get(&resource).and_then(Lock::mode);
    let current = current.map(|mode| mode.limit().ok_or(Refusal::KindMismatch));
    let current = current.transpose()?;
    if let Some(limit) = t.state.pinned_limits.limit(&resource) {
        return Err(Refusal::LimitReached(limit));
    }
    let now_ms = t.now_ms();
    if let Some(current) = current {
        t.end_over_waits_above(&resource, limit.min(current));
        t.state.locks.set_limit(&resource, limit, now_ms);
    }
    t.state.pinned_limits.put(&resource, limit, now_ms);
    let lock = t.state.locks.get(&resource);
    let permits = lock.map_or(0, |lock| lock.grants.permits());
    t.expire_all_due();
    Ok(Outcome::LimitSet { permits })
}

/// Checks the `force` permission, and confines an API key to its tenant's locks. Operators pass.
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
