//! The most expensive states and inputs of the commands on locks and sessions.

use evermind_lock::command::{
    Acquire, Action, Attachment, CloseSession, EvictWaiter, Extend, ForceRelease, LeaseChange,
    LockKeys, LockMode, Release, Resume, SessionCommand, SessionStep, SetLimit,
};
use evermind_lock::limits::{
    CLEANUP_BUDGET, COMMAND_BUDGET, FORCED_RELEASES_MAX, FORCED_RELEASES_PER_TENANT_MAX,
    HOLDERS_PER_RESOURCE_MAX, KEEP_ALIVES_PER_ENTRY_MAX, KEYS_PER_REQUEST_MAX, LEASE_MS_MAX,
    PERMITS_MAX, REASON_BYTES_MAX, SESSIONS_PER_TENANT_MAX, WAITERS_PER_RESOURCE_MAX,
};
use evermind_lock::names::{Key, Reason};

use crate::states::Lifetime;
use crate::states::{NAMES, ONE_PERMIT, all_ranges, key_set};
use crate::world::{SHORT_MS, Tenant, World, key, keys, long_key, text};

pub(crate) const SHORT: Lifetime = Lifetime::Lease { ms: SHORT_MS };
pub(crate) const LONG: Lifetime = Lifetime::Lease { ms: LEASE_MS_MAX };

/// Each key has an expired grant on two keys. Removing it frees the other key for a heavy wait,
/// which takes 63 more keys with long queues.
pub(crate) fn chain(w: &mut World) -> Acquire {
    let tenant = w.tenant();
    let sets: Vec<_> = (1..=CLEANUP_BUDGET as usize / 2).map(key_set).collect();
    for number in 1..=sets.len() {
        let mut held = w.request(&tenant, keys([number, number * KEYS_PER_REQUEST_MAX]));
        held.claim.lease_ms = SHORT_MS;
        w.acquire(held);
    }
    let waits = sets.iter().map(|set| w.request(&tenant, set.clone()));
    let waits: Vec<_> = waits.collect();
    w.full_clients(&tenant, waits.len() * NAMES);
    w.heavy_waits(&waits);
    w.fill_queues(&tenant, &sets);
    w.request(&tenant, key_set(0))
}

pub(crate) fn acquire_starts_32_grants(w: &mut World) -> Action {
    Action::Acquire(chain(w))
}

/// The budget does not stop the expiry of API keys, so its time adds to the command's time.
pub(crate) fn acquire_as_api_keys_expire(w: &mut World) -> Action {
    w.fills.push(World::fill_api_keys);
    acquire_starts_32_grants(w)
}

/// As [`acquire_as_api_keys_expire`], and the hashed maps have full shards.
pub(crate) fn acquire_in_full_cluster(w: &mut World) -> Action {
    w.fills.push(|w| w.fill_cluster(false));
    acquire_as_api_keys_expire(w)
}

pub(crate) fn resume_starts_32_grants(w: &mut World) -> Action {
    Action::Resume(Box::new(Resume {
        acquire: chain(w),
        waited_ms: 1,
        attempts: 1,
    }))
}

/// On each key, the uuid has a heavy wait of an expired licence, in a long queue.
pub(crate) fn acquire_ends_64_own_waits(w: &mut World) -> Action {
    let tenant = w.tenant();
    let expiring = w.expiring(&tenant);
    let (held, acquire) = (
        w.request(&tenant, key_set(0)),
        w.request(&tenant, key_set(0)),
    );
    w.acquire(held);
    let locks: Vec<_> = (0..KEYS_PER_REQUEST_MAX).map(|n| key(n).into()).collect();
    let wait = |lock: &LockKeys| Acquire {
        holder: acquire.holder.clone(),
        ..w.request(&expiring, lock.clone())
    };
    let waits: Vec<_> = locks.iter().map(wait).collect();
    w.full_clients(&tenant, waits.len() * NAMES);
    w.heavy_waits(&waits);
    for number in 0.. {
        let mut wait = w.request(&tenant, locks[number % locks.len()].clone());
        let client = number % (waits.len() * NAMES);
        wait.idempotency = Some(w.numbered(client, all_ranges()));
        if !w.try_acquire(wait) {
            break;
        }
    }
    Action::Acquire(acquire)
}

pub(crate) fn own_waits_as_api_keys_expire(w: &mut World) -> Action {
    w.fills.push(World::fill_api_keys);
    acquire_ends_64_own_waits(w)
}

pub(crate) fn own_waits_in_full_cluster(w: &mut World) -> Action {
    w.fills.push(|w| w.fill_cluster(false));
    own_waits_as_api_keys_expire(w)
}

/// Each key is a full semaphore with one expired holder.
pub(crate) fn acquire_copies_64_semaphores(w: &mut World) -> Action {
    let tenant = w.tenant();
    for number in 0..KEYS_PER_REQUEST_MAX {
        w.holders(&tenant, &key(number), HOLDERS_PER_RESOURCE_MAX - 1, LONG);
        w.holders(&tenant, &key(number), 1, SHORT);
    }
    Action::Acquire(w.request(&tenant, key_set(0)))
}

pub(crate) fn acquire_meets_2048_expired_holders(w: &mut World) -> Action {
    let tenant = w.tenant();
    for _ in 0..HOLDERS_PER_RESOURCE_MAX {
        let session = w.session(&tenant, SHORT_MS);
        w.holders(&tenant, &long_key(0), 1, Lifetime::Session(session));
    }
    let mut acquire = w.request(&tenant, long_key(0));
    acquire.claim.options.mode = ONE_PERMIT;
    Action::Acquire(acquire)
}

pub(crate) fn extend_settles_8192_waits(w: &mut World) -> Action {
    let tenant = w.tenant();
    let settled = w.waiting_client(&tenant);
    let held = w.request(&tenant, key_set(0));
    w.acquire(held.clone());
    w.fill_queues(&tenant, &[key_set(0)]);
    Action::Extend(Extend {
        caller: held.caller,
        keys: held.claim.lock_keys(),
        holder: held.holder,
        fencing_token: None,
        change: LeaseChange::Add(1),
        stage: None,
        idempotency: Some(w.numbered(0, settled)),
    })
}

pub(crate) fn release(held: Acquire) -> Action {
    Action::Release(Release {
        caller: held.caller,
        keys: held.claim.lock_keys(),
        holder: held.holder,
        fencing_token: None,
        after_ms: 0,
        stage: None,
        idempotency: None,
        outcome: None,
    })
}

pub(crate) fn release_hands_over_64_keys(w: &mut World) -> Action {
    let tenant = w.tenant();
    release(w.crowded_keys(&tenant, &tenant, None).0)
}

pub(crate) fn release_wakes_readers(w: &mut World) -> Action {
    let tenant = w.tenant();
    let held = w.request(&tenant, long_key(0));
    w.acquire(held.clone());
    let reader = |_| {
        let mut reader = w.request(&tenant, long_key(0));
        reader.claim.options.mode = LockMode::Shared;
        reader
    };
    let readers: Vec<_> = (0..=2 * COMMAND_BUDGET).map(reader).collect();
    w.full_clients(&tenant, readers.len() * NAMES);
    w.heavy_waits(&readers);
    w.fill_queues(&tenant, &[long_key(0).into()]);
    release(held)
}

/// Makes one request on node 3 for 64 free keys, and fills their queues behind it.
fn first_request(w: &mut World, tenant: &Tenant) -> Attachment {
    let first = w.request(tenant, key_set(0));
    let node = std::mem::replace(&mut w.node, 3);
    w.acquire(first.clone());
    let operation = w.operation();
    w.node = node;
    let next = w.request(tenant, key_set(0));
    w.heavy_waits(&[next]);
    w.fill_queues(tenant, &[key_set(0)]);
    Attachment {
        operation,
        resource: tenant.resource(key(0)),
        holder: first.holder,
    }
}

pub(crate) fn abandon_hands_over_64_keys(w: &mut World) -> Action {
    let tenant = w.tenant();
    Action::Abandon(first_request(w, &tenant))
}

pub(crate) fn reattach_to_64_queues(w: &mut World) -> Action {
    let tenant = w.tenant();
    let held = w.request(&tenant, key_set(0));
    w.acquire(held);
    let attachment = first_request(w, &tenant);
    // Another request keeps the position.
    let mut other = w.request(&tenant, key_set(0));
    other.holder = attachment.holder.clone();
    w.acquire(other);
    let (node, incarnation) = (attachment.operation.node, 1);
    w.must(Action::DetachNode { node, incarnation });
    Action::Reattach(attachment)
}

pub(crate) fn detach_heavy_waits(w: &mut World) -> Action {
    let tenant = w.tenant();
    w.crowded_keys(&tenant, &tenant, None);
    let (node, incarnation) = (w.node, 1);
    Action::DetachNode { node, incarnation }
}

fn force(tenant: &Tenant, key: Key, fencing_token: u64) -> Action {
    Action::ForceRelease(ForceRelease {
        caller: Some(tenant.key),
        resource: tenant.resource(key),
        fencing_token,
        reason: Reason::new(&text(0, REASON_BYTES_MAX)).unwrap(),
        is_immediate: true,
    })
}

pub(crate) fn force_64_keys_with_all_records(w: &mut World) -> Action {
    let count = FORCED_RELEASES_MAX / FORCED_RELEASES_PER_TENANT_MAX + 2;
    let tenants: Vec<_> = (0..count).map(|_| w.tenant()).collect();
    for tenant in &tenants {
        for number in 0..FORCED_RELEASES_PER_TENANT_MAX {
            let (held, token) = (
                w.request(tenant, long_key(number)),
                w.table.next_fencing_token(),
            );
            w.acquire(held);
            w.must(force(tenant, long_key(number), token));
        }
    }
    let token = w.table.next_fencing_token();
    w.crowded_keys(&tenants[0], &tenants[0], None);
    force(&tenants[0], key(0), token)
}

pub(crate) fn evict_heavy_wait(w: &mut World) -> Action {
    let tenant = w.tenant();
    let (_, wait) = w.crowded_keys(&tenant, &tenant, None);
    let resource = tenant.resource(key(0));
    Action::EvictWaiter(EvictWaiter {
        caller: Some(tenant.key),
        ticket: w.table.ticket(&resource, &wait.holder).unwrap(),
        resource,
    })
}

/// Every waiter is heavy and needs more than the new limit. Another tenant's settled waits are
/// pending.
pub(crate) fn limit_ends_10000_waits(w: &mut World) -> Action {
    let (tenant, other) = (w.tenant(), w.tenant());
    w.holders(&tenant, &long_key(0), HOLDERS_PER_RESOURCE_MAX, LONG);
    let session = w.session(&tenant, LEASE_MS_MAX);
    let wait = |_| {
        let mut wait = w.request(&tenant, long_key(0));
        let (permits, limit) = (2, PERMITS_MAX);
        wait.claim.options.mode = LockMode::Permits { permits, limit };
        wait.claim.options.session = Some(session);
        wait
    };
    let waits: Vec<_> = (0..WAITERS_PER_RESOURCE_MAX).map(wait).collect();
    w.heavy_waits(&waits);
    let settled = w.waiting_client(&other);
    let mut settle = w.request(&other, key(0));
    settle.idempotency = Some(w.numbered(0, settled));
    w.last.push(Action::Acquire(settle));
    Action::SetLimit(SetLimit {
        caller: Some(tenant.key),
        resource: tenant.resource(long_key(0)),
        limit: 1,
    })
}

pub(crate) fn limit_as_api_keys_expire(w: &mut World) -> Action {
    w.fills.push(World::fill_api_keys);
    limit_ends_10000_waits(w)
}

/// As [`limit_as_api_keys_expire`], and the requests of a failed node are pending, so that the node
/// of every request is looked up.
pub(crate) fn limit_as_node_fails(w: &mut World) -> Action {
    let action = limit_as_api_keys_expire(w);
    let (tenant, node, incarnation) = (w.tenant(), 3, 1);
    let own = std::mem::replace(&mut w.node, node);
    for _ in 0..1_000 {
        let wait = w.request(&tenant, key(0));
        w.acquire(wait);
    }
    w.node = own;
    w.last.push(Action::DetachNode { node, incarnation });
    action
}

pub(crate) fn close_hands_over_64_keys(w: &mut World) -> Action {
    let tenant = w.tenant();
    let (caller, id) = (tenant.key, w.session(&tenant, LEASE_MS_MAX));
    w.crowded_keys(&tenant, &tenant, Some(id));
    let step = SessionStep::Close;
    Action::Session(SessionCommand { caller, id, step }.into())
}

pub(crate) fn force_close_hands_over_64_keys(w: &mut World) -> Action {
    let tenant = w.tenant();
    let id = w.session(&tenant, LEASE_MS_MAX);
    w.crowded_keys(&tenant, &tenant, Some(id));
    Action::CloseSession(CloseSession {
        caller: Some(tenant.key),
        tenant: tenant.id,
        number: w.table.session_report(id).unwrap().number,
        is_immediate: true,
    })
}

/// Each keep-alive is the first use of its API key, for a session with a permit, among 114,688.
pub(crate) fn keep_1000_sessions(w: &mut World) -> Action {
    let mut all = Vec::new();
    for _ in 0..7 {
        let tenant = w.tenant();
        for number in 0..SESSIONS_PER_TENANT_MAX {
            let id = w.session(&tenant, LEASE_MS_MAX);
            if number.is_multiple_of(100) && all.len() < KEEP_ALIVES_PER_ENTRY_MAX {
                w.holders(&tenant, &key(0), 1, Lifetime::Session(id));
                all.push((w.api_key(tenant.secret, None).unwrap(), id));
            }
        }
    }
    Action::KeepSessions(all)
}
