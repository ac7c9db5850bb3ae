//! Acquires a lock, or waits for it.

use super::attach::attach;
use super::idempotency::look_up;
use super::request::{Progress, Request, Terms};
use crate::command::{Acquire, Description, Details, Share};
use crate::ids::OpId;
use crate::lock_event::LockUse;
use crate::names::Resource;
use crate::outcome::{Granted, Limit, Outcome, Refusal};
use crate::request::OperationKind;
use crate::state::accounts::Caller;
use crate::state::dedup::record::{Answer, Lookup, RequestSlot};
use crate::state::locks::lock::Lock;
use crate::state::locks::queue::Waiter;
use crate::transition::Transition;

pub(super) fn run(
    t: &mut Transition<'_>,
    operation: OpId,
    acquire: Acquire,
) -> Result<Outcome, Refusal> {
    run_from(t, operation, acquire, None, Progress::default())
}

/// The same for a client that says who it is, or for an acquire that has waited before.
pub(super) fn run_from(
    t: &mut Transition<'_>,
    operation: OpId,
    acquire: Acquire,
    details: Option<Box<Details>>,
    progress: Progress,
) -> Result<Outcome, Refusal> {
    // 1. Find the client, and the answer if this is a repeated request. Expired leases and waits
    //    are removed first: the outcome must not depend on whether an entry has removed them yet.
    let keys = details
        .as_ref()
        .and_then(|details| details.terms.keys.clone());
    match &keys {
        None => t.expire_due(acquire.caller, &acquire.key, &acquire.holder),
        Some(keys) => {
            for key in keys.iter() {
                t.expire_due(acquire.caller, key, &acquire.holder);
            }
        }
    }
    let (caller, lookup) = look_up_current(t, &acquire)?;
    let terms = Terms::of(&acquire);
    let resource = Resource {
        identity: caller.identity.clone(),
        key: (keys.as_ref()).map_or(acquire.key, |keys| keys.first().clone()),
    };
    let slot = match lookup {
        Lookup::New(slot) => slot,
        // The first request still waits: this one shares its wait, and its outcome.
        Lookup::Open(resource, holder, name) => {
            let request = Request {
                operation,
                caller,
                resource,
                holder,
                name: Some(name),
                details,
                credit: 0,
                progress,
            };
            return attach(t, &request, None);
        }
        Lookup::Answered(answer) => {
            crate::mutant!(UsageCountedTwice: t.charge(caller.licence, 1));
            return replay(t, &resource, answer, progress);
        }
    };

    // 2. Acquire or wait.
    if let Some(keys) = &keys {
        t.state.accounts.check_access(caller.key, keys)?;
    }
    let credit = slot.as_ref().map_or(0, |slot| slot.credit);
    let name = slot.as_ref().map(RequestSlot::name);
    let kept = slot.map(|slot| (slot, resource.clone(), acquire.holder.clone()));
    let request = Request {
        operation,
        caller,
        resource,
        holder: acquire.holder,
        name,
        details,
        credit: credit.max(progress.attempts),
        progress,
    };
    let outcome = acquire_or_wait(t, request, terms);

    // 3. Keep the outcome: a repeated request gets that of the first one, refusals included.
    if let Some((slot, resource, holder)) = kept {
        let now_ms = t.now_ms();
        let requests = &mut t.state.requests;
        requests.keep_acquire(slot, (resource, holder), &outcome, now_ms);
    }
    outcome
}

/// Looks up an acquire. If its first request still waits, the expired parts of that wait are
/// removed first.
fn look_up_current(t: &mut Transition<'_>, acquire: &Acquire) -> Result<(Caller, Lookup), Refusal> {
    let idempotency = acquire.idempotency.clone();
    let found = look_up(
        t,
        (acquire.caller, &acquire.key),
        OperationKind::Acquire,
        idempotency,
    )?;
    let (_, Lookup::Open(resource, holder, _)) = &found else {
        return Ok(found);
    };
    if !t.state.is_behind() {
        return Ok(found);
    }
    // The holder may be another than this request's: a uuid that was left out is drawn for each
    // request.
    t.expire_due_holder(resource, holder);
    let idempotency = acquire.idempotency.clone();
    look_up(
        t,
        (acquire.caller, &acquire.key),
        OperationKind::Acquire,
        idempotency,
    )
}

/// Takes over what a session says for all its locks. Without one, or if the request has none, nothing changes.
fn join_session(
    t: &Transition<'_>,
    request: &mut Request,
    terms: &mut Terms,
) -> Result<(), Refusal> {
    let Some(details) = &mut request.details else {
        return Ok(());
    };
    let Some(id) = details.terms.session else {
        return Ok(());
    };
    let (sessions, identity) = (&t.state.sessions, &request.resource.identity);
    let session = sessions.live(id, identity, t.now_ms());
    let session = session.filter(|session| !session.runs_out);
    let session = session.ok_or(Refusal::SessionNotFound { attempts: 0 })?;
    if !sessions.has_room(id) {
        return Err(Refusal::LimitReached(Limit::ClaimsPerSession));
    }
    let (own, default) = (&mut details.description, session.description.clone());
    own.owner = own.owner.take().or(default.owner);
    own.metadata = own.metadata.take().or(default.metadata);
    terms.lease_ms = session.ttl_ms;
    Ok(())
}

fn acquire_or_wait(
    t: &mut Transition<'_>,
    mut request: Request,
    mut terms: Terms,
) -> Result<Outcome, Refusal> {
    let (credit, progress) = (request.credit, request.progress);
    let licence = request.caller.licence;
    let (now_ms, wall_ms) = (t.now_ms(), t.state.wall_ms);
    let mut claim = request.claim().clamped(terms.lease_ms);
    if let Some(claim) = &mut claim {
        claim.share = t.with_pinned_limit(&request.resource, claim.share);
    }
    let share = claim.as_ref().map_or(Share::Exclusive, |claim| claim.share);
    let keys = claim.as_ref().and_then(|claim| claim.keys.clone());
    let width = claim.as_ref().map_or(1, |claim| claim.width());
    if let Some(keys) = &keys
        && (t.state).has_other_keys(&request.resource.identity, &request.holder, keys)
    {
        return Err(Refusal::UuidInUse);
    }
    let lock = t.state.locks.get(&request.resource);

    // 1. The holder has the lock: answer with the grant it has.
    if lock.is_some_and(|lock| lock.grants.of(&request.holder).is_some()) {
        return answer_holder(t, &request, share);
    }

    // 2. After a restore, other clients may still use locks that the backup does not know.
    t.state.hold_off.check(now_ms)?;

    // 3. The holder waits for it: wait with it.
    if let Some(waiter) = lock.and_then(|lock| lock.queue.of(&request.holder)) {
        if waiter.share() != share
            || waiter.session() != request.claim().session
            || waiter.keys() != keys.as_ref()
        {
            return Err(Refusal::UuidInUse);
        }
        return attach(t, &request, Some(terms));
    }
    if let Some(limit) = share.limit()
        && share.is_above_limit()
    {
        let attempts = progress.attempts;
        return Err(Refusal::LimitMismatch { limit, attempts });
    }
    let (mut is_free, mut waiting) = place(lock, share)?;
    if let Some(keys) = &keys {
        for resource in keys.resources(&request.resource.identity).skip(1) {
            let (is_this_free, waiting_here) = place(t.state.locks.get(&resource), share)?;
            crate::mutant!(HalfOfSeveral: let is_this_free = true);
            is_free &= is_this_free;
            waiting = waiting.max(waiting_here);
        }
    }
    join_session(t, &mut request, &mut terms)?;
    let resource = &request.resource;
    let accounts = &t.state.accounts;
    accounts.check_quota(licence, (width, credit), wall_ms)?;
    // Credit was charged to an earlier request of this acquire: nothing is charged twice.
    let first_attempt = width.saturating_sub(credit);
    let waiter = Waiter {
        licence,
        ticket: 0,
        joined_ms: progress.since_ms(now_ms),
        window_ms: terms.window_ms,
        retry_attempts: terms.retry_attempts,
        polled: 0,
        credit: credit.saturating_sub(width),
        lease_ms: terms.lease_ms,
        fifo: terms.fifo,
        attached: vec![request.attached(t)],
        detached: Vec::new(),
        ticket_expires_ms: None,
        holder: request.holder,
        names: request.name.into_iter().collect(),
        terms: claim,
    };
    let description = request.details.map(|details| details.description);

    // 4. It is free: grant it.
    if is_free {
        let limit = t.state.locks.lease_limit(resource, width);
        if let Some(limit) = limit.or_else(|| {
            t.state
                .descriptions
                .limit(resource, description.as_ref(), width)
        }) {
            return Err(Refusal::LimitReached(limit));
        }
        t.charge(licence, first_attempt);
        t.describe(resource, &waiter, description.as_ref());
        let grant = t.grant(resource, &waiter, None, Some(request.operation));
        return Ok(grant.answer.map_or(Outcome::Stale, Outcome::Granted));
    }

    // 5. It is held, and the request does not wait: refuse it, for the price of all its attempts.
    if terms.window_ms == 0 {
        let (says, paid) = (description.as_ref(), (credit, progress));
        return Err(refuse_at_once(t, resource, &waiter, says, paid));
    }

    // 6. Wait. The first attempt is charged now, the rest when the wait ends: only then is it known
    //    how many attempts polling would have taken.
    let limit = (t.state.locks).waiter_limit(resource, waiting, (share, width));
    if let Some(limit) = limit.or_else(|| {
        t.state
            .descriptions
            .limit(resource, description.as_ref(), width)
    }) {
        return Err(Refusal::LimitReached(limit));
    }
    t.charge(licence, first_attempt);
    t.describe(resource, &waiter, description.as_ref());
    t.join(resource, waiter);
    Ok(Outcome::Queued)
}

fn refuse_at_once(
    t: &mut Transition<'_>,
    resource: &Resource,
    waiter: &Waiter,
    description: Option<&Description>,
    (credit, progress): (u32, Progress),
) -> Refusal {
    let (attempts, asked) = (waiter.attempts_max(), waiter.asked(description));
    t.charge(waiter.licence, attempts.saturating_sub(credit));
    t.for_each_key(resource, waiter.keys(), |t, resource| {
        t.state.note_use(resource, LockUse::RefusedAtOnce, asked);
    });
    t.lock_held(
        (resource, waiter.keys()),
        progress.refusal_reason(),
        attempts,
    )
}

/// Whether a lock can be granted to a new request, and how many wait for it. A free lock with waiters is about to be granted
/// to the first of them, or kept for it until its other keys are free: a new request must not overtake them.
fn place(lock: Option<&Lock>, share: Share) -> Result<(bool, usize), Refusal> {
    let Some(lock) = lock else {
        return Ok((true, 0));
    };
    lock.check_kind(share)?;
    let is_free = lock.grants.admits(share) && lock.queue.first_attached().is_none();
    crate::mutant!(ReaderPassesWriter: let is_free = is_free || share == Share::Shared && lock.grants.admits(share));
    Ok((is_free, lock.queue.len()))
}

/// Answers a holder with the grant that it has. It costs one attempt.
///
/// A holder can make its exclusive lock a shared one. The other way round, two holders would wait for each other.
fn answer_holder(
    t: &mut Transition<'_>,
    request: &Request,
    share: Share,
) -> Result<Outcome, Refusal> {
    let (resource, progress) = (&request.resource, request.progress);
    let now_ms = t.now_ms();
    let lock = t.state.locks.get(resource);
    let held = lock.and_then(|lock| Some((lock, lock.grants.of(&request.holder)?)));
    let Some((lock, grant)) = held else {
        return Ok(Outcome::Stale);
    };
    let present = lock.grants.share_of(grant.fencing_token);
    let claim = request.claim();
    let width = claim.width();
    if lock.grants.session_of(grant.fencing_token) != claim.session
        || lock.grants.keys() != claim.keys.as_ref()
    {
        return Err(Refusal::UuidInUse);
    }
    let is_downgrade = (present, share) == (Share::Exclusive, Share::Shared);
    if (present, share) == (Share::Shared, Share::Exclusive) {
        return Err(Refusal::WouldDeadlock);
    } else if present != share && !is_downgrade {
        return Err(Refusal::UuidInUse);
    }
    let granted = Granted {
        holder: grant.holder.clone(),
        fencing_token: grant.fencing_token,
        expires_in_ms: t.state.end_ms(lock, grant) - now_ms,
        waited_ms: progress.waited_ms,
        attempts: progress.attempts.max(width),
    };
    let (licence, credit) = (request.caller.licence, request.credit);
    let accounts = &t.state.accounts;
    accounts.check_quota(licence, (width, credit), t.state.wall_ms)?;
    t.charge(licence, width.saturating_sub(credit));
    t.state.locks.keep_on_disconnect(resource, &request.holder);
    if is_downgrade {
        t.state.locks.downgrade(resource, now_ms);
        t.grant_next(resource, None);
    }
    Ok(Outcome::Granted(granted))
}

/// A repeated request changes nothing, and is answered with the lease as it is now.
fn replay(
    t: &mut Transition<'_>,
    resource: &Resource,
    answer: Answer,
    progress: Progress,
) -> Result<Outcome, Refusal> {
    let (holder, fencing_token, attempts) = match answer {
        Answer::Granted {
            holder,
            fencing_token,
            attempts,
        } => (holder, fencing_token, attempts),
        Answer::Refused(refusal) => return Err(refusal),
        Answer::Extended { .. } | Answer::Released | Answer::SessionOpened(_) => {
            return Ok(Outcome::Stale);
        }
    };
    let left_ms = t.state.left_ms(resource, fencing_token);
    let expires_in_ms = left_ms.ok_or(Refusal::GrantEnded { attempts })?;
    t.state.locks.keep_on_disconnect(resource, &holder);
    Ok(Outcome::Granted(Granted {
        holder,
        fencing_token,
        expires_in_ms,
        waited_ms: progress.waited_ms,
        attempts,
    }))
}
