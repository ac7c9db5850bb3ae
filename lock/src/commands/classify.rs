//! Classifies an acquire by the current state of its locks. Read-only.

use super::request::Request;
use crate::claim::{Adoption, LockMode};
use crate::names::Resource;
use crate::outcome::{Granted, Refusal};
use crate::state::State;
use crate::state::locks::grant::{Grant, remaining_ms};
use crate::state::locks::lock::Lock;

pub(super) enum Case {
    /// The client already holds the lock. If `downgrades` is true, it holds the lock exclusively
    /// and now requests shared mode.
    AlreadyHolds { granted: Granted, downgrades: bool },
    /// The holder id is already queued for the lock, with the same mode, keys and session.
    AlreadyWaits,
    /// Every key can be granted now.
    Free,
    /// This member of the pool can be granted now.
    FreeMember(Resource),
    /// A key is held, frozen, or reserved for an earlier waiter. `queue_len` is the longest queue's
    /// length.
    Busy { queue_len: usize },
}

#[inline]
pub(super) fn classify(state: &State, request: &Request<'_>) -> Result<Case, Refusal> {
    let resource = &request.resource;
    let holder = &request.acquire.holder;
    let claim = &request.acquire.claim;
    if let Some(adoption) = claim.options.adoption()
        && !crate::mutant!(AdoptionGrants)
    {
        check_adoption(state, request, adoption)?;
    }
    if let Some(member) = state.granted_member(resource, holder) {
        crate::mutant!(PoolRetryTakesSecondMember: if let Some(free) = free_member(state, request) { return Ok(free) });
        let (lock, grant) = state.held_by(&member, holder)?;
        return already_holds(state, request, lock, grant);
    }
    if state.has_other_keys(resource, holder, claim.options.keys.set()) {
        return Err(Refusal::UuidInUse);
    }
    let lock = state.locks.get(resource);
    crate::mutant!(SecondKeyNotLocked: if let Some(case) = as_if_free(state, request, lock) { return case });
    if let Some(lock) = lock
        && let Some(grant) = lock.grants.of(holder)
    {
        return already_holds(state, request, lock, grant);
    }
    if let Some(waiter) = lock.and_then(|lock| lock.queue.of(holder)) {
        let options = waiter.options();
        let is_same = (options.mode, options.lock_delay_ms)
            == (claim.options.mode, claim.options.lock_delay_ms)
            && options.has_scope_of(&claim.options);
        return is_same
            .then_some(Case::AlreadyWaits)
            .ok_or(Refusal::UuidInUse);
    }
    if let LockMode::Permits { permits, limit } = claim.options.mode
        && permits > limit
    {
        let attempts = request.progress.attempts;
        return Err(Refusal::LimitMismatch { limit, attempts });
    }
    let (mut is_free, mut queue_len) = availability(lock, claim.options.mode)?;
    for other in resource.others(claim.options.keys.set()) {
        let (is_this_free, len) = availability(state.locks.get(&other), claim.options.mode)?;
        crate::mutant!(HalfOfSeveral: let is_this_free = true);
        is_free &= is_this_free;
        queue_len = queue_len.max(len);
    }
    let free = if claim.options.keys.pool().is_some() {
        free_member(state, request)
    } else {
        let is_frozen = || state.is_any_frozen(resource, claim.options.keys.all());
        (is_free && !is_frozen()).then_some(Case::Free)
    };
    Ok(free.unwrap_or(Case::Busy { queue_len }))
}

/// Fails unless the holder id has the grant to adopt: on the request's first key, or from a pool with
/// that key.
fn check_adoption(state: &State, request: &Request<'_>, adoption: Adoption) -> Result<(), Refusal> {
    let holder = &request.acquire.holder;
    let member = state.granted_member(&request.resource, holder);
    let lock = state
        .locks
        .get(member.as_ref().unwrap_or(&request.resource));
    let is_named = |grant: &Grant| {
        adoption
            .fencing_token
            .is_none_or(|token| token == grant.fencing_token)
    };
    let is_held = lock
        .and_then(|lock| lock.grants.of(holder))
        .is_some_and(is_named);
    is_held
        .then_some(())
        .ok_or(Refusal::GrantEnded { attempts: 0 })
}

fn free_member(state: &State, request: &Request<'_>) -> Option<Case> {
    let pool = request.acquire.claim.options.keys.pool()?;
    state
        .choose_member(&request.resource, pool, state.locks.next_ticket())
        .map(Case::FreeMember)
}

fn already_holds(
    state: &State,
    request: &Request<'_>,
    lock: &Lock,
    grant: &Grant,
) -> Result<Case, Refusal> {
    let claim = &request.acquire.claim;
    let held = lock.grants.options_of(grant.fencing_token);
    let downgrades = match (held.mode, claim.options.mode) {
        _ if !held.has_scope_of(&claim.options) => return Err(Refusal::UuidInUse),
        (current, requested)
            if current == requested && held.lock_delay_ms == claim.options.lock_delay_ms =>
        {
            false
        }
        // A downgraded grant has kept its lock delay, which no shared request can name.
        (LockMode::Shared, LockMode::Shared) => false,
        (LockMode::Exclusive, LockMode::Shared)
            if !grant.is_long() && claim.options.adoption().is_none() =>
        {
            true
        }
        // Two holders that both upgrade would wait for each other.
        (LockMode::Shared, LockMode::Exclusive) => return Err(Refusal::WouldDeadlock),
        _ => return Err(Refusal::UuidInUse),
    };
    let granted = Granted {
        holder: grant.holder.clone(),
        fencing_token: grant.fencing_token,
        expires_in_ms: remaining_ms(state.end_ms(lock, grant), state.now_ms),
        waited_ms: request.progress.waited_ms,
        attempts: request.progress.attempts.max(request.bill.attempts(0)),
        member: None,
    };
    Ok(Case::AlreadyHolds {
        granted,
        downgrades,
    })
}

/// Returns whether a new request can get the lock now, and the length of the lock's queue. A free
/// lock with connected waiters is reserved for the first waiter.
fn availability(lock: Option<&Lock>, mode: LockMode) -> Result<(bool, usize), Refusal> {
    let Some(lock) = lock else {
        return Ok((true, 0));
    };
    lock.check_kind(mode)?;
    let is_free = lock.grants.admits(mode) && lock.queue.first_attached().is_none();
    crate::mutant!(ReaderPassesWriter: let is_free = is_free || mode == LockMode::Shared && lock.grants.admits(mode));
    Ok((is_free, lock.queue.len()))
}

/// Seeded bug: reports a successful acquire of a key that another client holds as part of a
/// multi-key grant. Affects every key of that grant except the first.
#[cfg(evermind_mutants)]
fn as_if_free(
    state: &State,
    request: &Request<'_>,
    lock: Option<&Lock>,
) -> Option<Result<Case, Refusal>> {
    let lock = lock?;
    let acquire = request.acquire;
    let grant = lock.grants.iter().next()?;
    let is_later_key = !lock.grants.keys()?.is_led_by(&request.resource);
    let granted = Granted {
        holder: acquire.holder.clone(),
        fencing_token: grant.fencing_token,
        expires_in_ms: state.end_ms(lock, grant).checked_sub(state.now_ms)?,
        waited_ms: 0,
        attempts: 1,
        member: None,
    };
    let downgrades = false;
    (is_later_key && acquire.claim.is_plain()).then_some(Ok(Case::AlreadyHolds {
        granted,
        downgrades,
    }))
}
