//! An acquire of a holder that waits already.

use super::request::{Request, Terms};
use crate::limits::{ATTACHMENTS_PER_WAITER_MAX, IDEMPOTENCY_KEYS_PER_WAITER_MAX};
use crate::outcome::{Limit, Outcome, Refusal};
use crate::state::locks::queue::Waiter;
use crate::transition::Transition;

/// Attaches the request to the wait of its holder. If every client had disconnected, the waiter is
/// back at its old position, and is granted at once if the lock is free.
///
/// `terms`: what the wait is from now on. A repeated request has none, and changes nothing.
pub(super) fn attach(
    t: &mut Transition<'_>,
    request: &Request,
    terms: Option<Terms>,
) -> Result<Outcome, Refusal> {
    let locks = &t.state.locks;
    let lock = locks.get(&request.resource);
    let waiter = lock.and_then(|lock| lock.queue.of(&request.holder));
    let Some(waiter) = waiter else {
        // An open idempotency record has its waiter: see `LockTable`.
        return Ok(Outcome::Stale);
    };
    let is_free = locks.is_open_for(&request.resource, waiter);
    let (ticket, width) = (waiter.ticket, waiter.width());

    // 1. A waiter has a bounded number of requests and of idempotency keys.
    let new_name = request.name.as_ref();
    let new_name = new_name.filter(|key| !waiter.names.contains(key));
    let limit = if waiter.attached.len() >= ATTACHMENTS_PER_WAITER_MAX {
        Some(Limit::AttachmentsPerWaiter)
    } else if new_name.is_some() && waiter.names.len() >= IDEMPOTENCY_KEYS_PER_WAITER_MAX {
        Some(Limit::IdempotencyKeysPerWaiter)
    } else if is_free {
        locks.lease_limit(&request.resource, width)
    } else {
        None
    };
    if let Some(limit) = limit {
        return Err(Refusal::LimitReached(limit));
    }

    // 2. A request that does not wait is refused if the lock is held. The wait of the others
    //    continues.
    let progress = request.progress;
    if let Some(terms) = terms
        && terms.window_ms <= progress.waited_ms
        && !is_free
    {
        let attempts = width * (1 + terms.retry_attempts);
        let keys = waiter.keys().cloned();
        let (licence, credit) = (request.caller.licence, request.credit);
        let accounts = &t.state.accounts;
        accounts.check_quota(licence, (width, credit), t.state.wall_ms)?;
        t.charge(licence, attempts.saturating_sub(credit));
        let reason = progress.refusal_reason();
        return Err(t.lock_held((&request.resource, keys.as_ref()), reason, attempts));
    }

    // 3. The newest request decides the lease and the window. Not a resumed one: it is an older
    //    request, and the node of the newest answers it when its window ends.
    let terms = terms.filter(|_| !progress.is_resumed());
    let now_ms = t.now_ms();
    let (new_name, attached) = (new_name.cloned(), request.attached(t));
    t.attach_request(&request.resource, ticket, attached, |waiter| {
        waiter.names.extend(new_name);
        if let Some(terms) = terms {
            renew(waiter, terms, now_ms);
        }
    });

    // 4. If the lock is free, it can be granted now that a client is connected.
    if is_free && let Some(granted) = t.grant_next(&request.resource, Some(request.operation)) {
        return Ok(Outcome::Granted(granted));
    }
    Ok(Outcome::Queued)
}

/// From now on the wait has the terms of a new request. Attempts that were made stay.
fn renew(waiter: &mut Waiter, terms: Terms, now_ms: u64) {
    waiter.polled = waiter.polls(now_ms);
    waiter.window_ms = (now_ms - waiter.joined_ms) + terms.window_ms;
    waiter.retry_attempts = terms.retry_attempts;
    waiter.lease_ms = terms.lease_ms;
}
