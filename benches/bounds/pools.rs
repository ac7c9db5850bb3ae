//! The most expensive states and inputs of requests for pools.

use evermind_lock::command::{Acquire, Action, Claim, KeySelection, LockKeys};
use evermind_lock::limits::KEYS_PER_REQUEST_MAX;

use crate::locks::release;
use crate::states::{NAMES, key_set};
use crate::world::{SHORT_MS, Tenant, World, description, key};

pub(crate) fn request(w: &mut World, tenant: &Tenant, members: LockKeys) -> Acquire {
    let mut request = w.request(tenant, members);
    request.claim.options.keys = request
        .claim
        .options
        .keys
        .set()
        .cloned()
        .map_or(KeySelection::One, KeySelection::AnyOf);
    request
}

/// Takes each of 64 members through the pool, and fills their queues, heavy waits for the pool
/// first. Returns the acquire of one holder.
fn crowded_pool(w: &mut World, tenant: &Tenant, expires: bool) -> Acquire {
    let held = [(); KEYS_PER_REQUEST_MAX].map(|()| {
        let mut held = request(w, tenant, key_set(0));
        if expires {
            held.claim.lease_ms = SHORT_MS;
        }
        w.acquire(held.clone());
        held
    });
    let waits = [(); KEYS_PER_REQUEST_MAX].map(|()| {
        let mut wait = request(w, tenant, key_set(0));
        wait.claim.description = description(true);
        wait
    });
    w.full_clients(tenant, waits.len() * NAMES);
    w.heavy_waits(&waits);
    w.fill_queues(tenant, &[key_set(0)]);
    held[0].clone()
}

pub(crate) fn pool_meets_64_expired_members(w: &mut World) -> Action {
    let tenant = w.tenant();
    crowded_pool(w, &tenant, true);
    Action::Acquire(request(w, &tenant, key_set(0)))
}

pub(crate) fn pool_as_api_keys_expire(w: &mut World) -> Action {
    w.fills.push(World::fill_api_keys);
    pool_meets_64_expired_members(w)
}

pub(crate) fn pool_hands_over_member(w: &mut World) -> Action {
    let tenant = w.tenant();
    let mut held = crowded_pool(w, &tenant, false);
    held.claim = Claim::exclusive(key(0), held.claim.lease_ms);
    release(held)
}

pub(crate) fn pool_members_expire(w: &mut World) -> Action {
    let tenant = w.tenant();
    crowded_pool(w, &tenant, true);
    Action::Expire
}
