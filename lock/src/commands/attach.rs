//! Handles an acquire whose uuid is already in the wait queue.

use super::request::Request;
use crate::command::Acquire;
use crate::limits::{ATTACHMENTS_PER_WAITER_MAX, IDEMPOTENCY_KEYS_PER_WAITER_MAX};
use crate::outcome::{Limit, Outcome, Refusal};
use crate::state::locks::waiter::Waiter;
use crate::transition::Transition;

/// Adds an acquire request to the existing queue entry of the same holder id. If the entry was
/// disconnected, it keeps its queue position, and gets the lock at once if the lock is free.
///
/// A new request replaces the entry's lease length and timeout. A retry changes neither.
pub(super) fn attach(
    t: &mut Transition<'_>,
    request: &Request<'_>,
    is_retry: bool,
) -> Result<Outcome, Refusal> {
    let locks = &t.state.locks;
    let acquire = request.acquire;
    let lock = locks.get(&request.resource);
    let waiter = lock.and_then(|lock| lock.queue.of(&acquire.holder));
    let Some(waiter) = waiter else {
        // An open idempotency record has its waiter: see `LockTable`.
        return Ok(Outcome::Stale);
    };
    let free = t.state.open_for(&request.resource, waiter);
    let ticket = waiter.ticket;
    let key_count = waiter.key_count();

    // 1. A waiter has a bounded number of requests and of idempotency keys.
    let new_name = request.name.as_ref();
    let new_name = new_name.filter(|key| !waiter.request_ids.contains(key));
    let limit = if waiter.attached.len() >= ATTACHMENTS_PER_WAITER_MAX {
        Some(Limit::AttachmentsPerWaiter)
    } else if new_name.is_some() && waiter.request_ids.len() >= IDEMPOTENCY_KEYS_PER_WAITER_MAX {
        Some(Limit::IdempotencyKeysPerWaiter)
    } else if free.is_some() {
        locks.lease_limit(&request.resource, key_count)
    } else {
        None
    };
    if let Some(limit) = limit {
        return Err(Refusal::LimitReached(limit));
    }

    // 2. A request that does not wait is refused unless it gets the lock now. The wait of the
    //    others continues.
    let progress = request.progress;
    if !is_retry && acquire.window_ms <= progress.waited_ms && free.is_none() {
        t.state
            .accounts
            .check_quota(request.bill, t.state.wall_ms)?;
        return Err(request.refuse(t));
    }

    // 3. The newest request sets the lease and the window. A resumed request is older than the
    //    others, so it changes neither.
    let renews = !is_retry && !progress.is_resumed();
    let now_ms = t.now_ms();
    let new_name = new_name.cloned();
    let attached = request.attached(t);
    t.attach_request(&request.resource, ticket, attached, |waiter| {
        waiter.request_ids.extend(new_name);
        if renews {
            renew(waiter, acquire, now_ms);
        }
    });

    // 4. If the lock is free, it can be granted now that a client is connected.
    let granted = free.and_then(|free| t.grant_next(&free, Some(request.operation)));
    Ok(granted.unwrap_or(Outcome::Queued))
}

/// Gives a queue entry the lease, timeout and retry count of a new request. Keeps its quota usage.
fn renew(waiter: &mut Waiter, acquire: &Acquire, now_ms: u64) {
    waiter.polled = waiter.polls(now_ms);
    waiter.window_ms = (now_ms - waiter.joined_ms) + acquire.window_ms;
    waiter.retry_attempts = acquire.retry_attempts;
    waiter.lease_ms = acquire.claim.lease_ms;
}
