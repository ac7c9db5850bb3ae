//! Administrative operations on other clients' locks and waits.

use crate::claim::ClaimOptions;
use crate::command::{EvictWaiter, ForceRelease, SetLimit};
use crate::description::{ClaimId, Description};
use crate::ids::KeyId;
use crate::key_terms::Permission;
use crate::limits::{FORCED_RELEASE_MS, LEASE_MS_MAX, PERMITS_MAX};
use crate::lock_event::{AcquireParams, Forced, LockChange};
use crate::names::{Holder, Owner, Reason, Resource};
use crate::outcome::{HeldReason, Outcome, Refusal};
use crate::state::accounts::Caller;
use crate::state::locks::forced_releases::ForcedRelease;
use crate::state::locks::grant::Grant;
use crate::state::locks::lock::Lock;
use crate::state::sessions::SessionClaim;
use crate::state::{State, Subject};
use crate::transition::Transition;

/// Force-releases the grant with a given fencing token.
///
/// The holder learns of this only at its next renewal. So unless the release is immediate, the
/// grant passes to a placeholder holder, which keeps others out until the lease and its lock delay
/// have ended. The lock is *closed* for that time. A retry gets the time that remains.
pub(super) fn release(
    t: &mut Transition<'_>,
    force: ForceRelease,
    by: Option<Owner>,
) -> Result<Outcome, Refusal> {
    let (resource, caller) = authorized(t, force.caller, force.resource)?;
    let token = force.fencing_token;
    t.expire_due_grants(&resource);
    crate::mutant!(ForceReleasesNext: if t.end_any_grant(&resource) { return Ok(released(None, 0)) });
    let now_ms = t.now_ms();
    let lock = t.state.locks.get(&resource);
    let held = lock.and_then(|lock| Some((lock, lock.grants.with_token(token)?)));
    let held = held.filter(|(lock, grant)| t.state.end_ms(lock, grant) >= now_ms);
    let Some((lock, grant)) = held else {
        return release_ended(t, &resource, token, force.is_immediate);
    };
    let options = lock.grants.options_of(token);
    let keys = options.keys.all();
    caller.map_or(Ok(()), |caller| caller.check_keys(keys))?;
    // A grant of several keys is stored under the lock of its first key, the `lead`.
    let lead = resource.first_lock(keys).into_owned();
    let holder = grant.holder.clone();
    let description = t.state.descriptions.get(&lead, &holder);
    let owner = description.and_then(|Description { owner, .. }| owner.clone());
    // A client may release a lock, but ask that it stay closed for a while (a *cooldown*). That
    // holder has finished its work, so the lock can be opened at once.
    let is_cooldown = holder.is_released() && !holder.is_forced();
    let end_ms = t.state.end_ms(lock, grant);
    let until_ms = end_ms.saturating_add(options.lock_delay_ms);
    let until_ms = (!force.is_immediate && !is_cooldown).then_some(until_ms);
    let closed_ms = until_ms.map_or(0, |until_ms| until_ms - now_ms);
    if closed_ms > LEASE_MS_MAX {
        return Err(Refusal::NeedsImmediate);
    }
    if !holder.is_forced() {
        remember(t, &lead, token, owner.clone(), force.reason.clone());
    }
    let first_event = t.state.lock_events.len();
    match until_ms {
        None => t.end_grant(&lead, token, LockChange::ForceReleased),
        Some(_) if holder.is_forced() => {}
        Some(until_ms) => keep_closed(t, &lead, token, until_ms),
    }
    if let Some(by) = by {
        let reason = Some(force.reason);
        t.state
            .note_forced(first_event, token, &Forced { by, reason });
    }
    Ok(released(owner, closed_ms))
}

fn released(owner: Option<Owner>, closed_ms: u64) -> Outcome {
    Outcome::ForceReleased { owner, closed_ms }
}

/// Answers the forced release of a grant that has already ended.
fn release_ended(
    t: &mut Transition<'_>,
    resource: &Resource,
    token: u64,
    is_immediate: bool,
) -> Result<Outcome, Refusal> {
    if let Some(release) = t
        .state
        .forced_releases
        .of_grant(resource, token, t.now_ms())
    {
        return Ok(released(release.owner.clone(), 0));
    }
    let lock = t.state.locks.get(resource);
    match lock.and_then(|lock| t.state.reported_grant(lock)) {
        None => Err(Refusal::LockNotFound),
        Some((current, _)) if current != token => Err(Refusal::TokenMismatch(current)),
        // The grant has expired, and its lock delay still blocks the lock.
        Some(_) if is_immediate => {
            t.end_grant(resource, token, LockChange::ForceReleased);
            Ok(released(None, 0))
        }
        Some((_, delay_ms)) => Ok(released(None, delay_ms)),
    }
}

/// Returns a grant that the command has found, with its options.
fn grant_of(state: &State, lead: &Resource, token: u64) -> (Grant, ClaimOptions) {
    let grants = &state.locks.get(lead).expect("the lock is held").grants;
    let grant = grants.with_token(token).expect("the token is granted");
    (grant.clone(), grants.options_of(token).clone())
}

/// Records a forced release, so that the former holder can be told its reason.
fn remember(
    t: &mut Transition<'_>,
    lead: &Resource,
    token: u64,
    owner: Option<Owner>,
    reason: Reason,
) {
    let (grant, options) = grant_of(t.state, lead, token);
    // A client that keeps its session alive sends a keep-alive within the session's TTL.
    let session = options.session.filter(|_| !grant.holder.is_released());
    crate::mutant!(ForcedReleaseNotReported: let session = None);
    let ttl_ms = session.and_then(|id| Some(t.state.sessions.records().get(&id)?.ttl_ms));
    let kept_ms = FORCED_RELEASE_MS.max(ttl_ms.unwrap_or(0));
    let mut release = ForcedRelease {
        fencing_token: token,
        owner,
        reason,
        until_ms: grant.expires_at_ms.min(t.now_ms().saturating_add(kept_ms)),
        session,
    };
    if let Some(id) = session {
        (t.state.sessions).change(id, |session| session.forced_count += 1);
    }
    for resource in lead.each(options.keys.all()) {
        let id = ClaimId::new(&resource, &grant.holder);
        t.state.forced_releases.add(id, release.clone());
        release.session = None;
    }
}

/// Ends a grant for its holder and its session, and keeps its lock closed until the cluster time
/// `until_ms`.
fn keep_closed(t: &mut Transition<'_>, lead: &Resource, token: u64, until_ms: u64) {
    let (grant, options) = grant_of(t.state, lead, token);
    let holder = &grant.holder;
    let now_ms = t.now_ms();
    crate::mutant!(ForcedReleaseOpensEarly: let until_ms = now_ms.midpoint(until_ms));
    let subject = Subject {
        held_ms: Some(grant.origin.held_ms(now_ms)),
        ..Subject::holder(holder, options.mode, options.keys.all())
    };
    t.state
        .emit_event(lead, subject, LockChange::ForceReleased(token));
    if let Some(id) = options.session {
        let claim = SessionClaim::grant(lead, token, options.mode);
        t.state.sessions.end(id, &claim);
    }
    let placeholder = Holder::forced(token);
    t.state.descriptions.pass_to(lead, holder, &placeholder);
    t.state
        .locks
        .release_by_force(lead, holder, until_ms, now_ms);
}

/// Removes the waiter with a given ticket from a lock's queue, and refuses its acquire.
pub(super) fn evict(t: &mut Transition<'_>, evict: EvictWaiter) -> Result<(), Refusal> {
    let (resource, caller) = authorized(t, evict.caller, evict.resource)?;
    let ticket = evict.ticket;
    if t.state.has_backlog() && t.state.locks.waiter(&resource, ticket).is_some() {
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
    t.expire_due_shared_grants(&resource);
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
    // An administrator's limit is *pinned*: it overrides the limits that later acquires state.
    t.state.pinned_limits.put(&resource, limit, now_ms);
    let change = LockChange::LimitChanged(limit);
    t.state
        .note_lock(&resource, change, AcquireParams::default());
    let lock = t.state.locks.get(&resource);
    let permits = lock.map_or(0, |lock| lock.grants.permits());
    t.process_backlog();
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
