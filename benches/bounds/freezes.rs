//! The most expensive states and inputs of freezes.

use evermind_lock::command::{Action, AddFreeze, RemoveFreeze};
use evermind_lock::freeze::{FreezeId, FreezeTarget};
use evermind_lock::limits::{
    FREEZES_PER_TENANT_MAX, KEY_BYTES_MAX, NO_EXPIRY, PREFIX_FREEZES_PER_TENANT_MAX,
};
use evermind_lock::names::{Key, Reason};
use evermind_lock::outcome::Outcome;

use crate::pools;
use crate::states::key_set;
use crate::world::{SHORT_MS, Tenant, World, key, long_key, text};

const QUEUES: usize = 10_000;

fn id(tenant: &Tenant, target: FreezeTarget) -> FreezeId {
    let tenant = tenant.id.clone();
    FreezeId { tenant, target }
}

fn add(tenant: &Tenant, target: FreezeTarget, duration_ms: u64) -> Action {
    Action::AddFreeze(AddFreeze {
        caller: None,
        id: id(tenant, target),
        owner: None,
        reason: Reason::new("sale").unwrap(),
        duration_ms,
        replaces: false,
    })
}

fn remove_all(tenant: &Tenant) -> Action {
    let id = id(tenant, FreezeTarget::All);
    Action::RemoveFreeze(RemoveFreeze { caller: None, id })
}

/// Returns a tenant that has room for two more prefixes. The others match no key, and differ from
/// the long keys only near their ends.
fn tenant_with_prefixes(w: &mut World) -> Tenant {
    let tenant = w.tenant();
    for number in 2..PREFIX_FREEZES_PER_TENANT_MAX {
        let prefix = Key::new(&format!("{}!", text(number, KEY_BYTES_MAX - 1))).unwrap();
        w.must(add(&tenant, FreezeTarget::Prefix(prefix), NO_EXPIRY));
    }
    tenant
}

fn frozen_queues(w: &mut World, duration_ms: u64) -> Tenant {
    let tenant = tenant_with_prefixes(w);
    w.must(add(&tenant, FreezeTarget::All, duration_ms));
    for number in 0..QUEUES {
        let wait = w.request(&tenant, long_key(number));
        assert_eq!(w.acquire(wait), Outcome::Queued);
    }
    tenant
}

pub(crate) fn unfreeze_10000_queues(w: &mut World) -> Action {
    remove_all(&frozen_queues(w, NO_EXPIRY))
}

pub(crate) fn freeze_expires_over_10000_queues(w: &mut World) -> Action {
    frozen_queues(w, SHORT_MS);
    Action::Expire
}

/// Another freeze keeps each queue parked, so the budget lasts for the most steps.
pub(crate) fn sweep_passes_frozen_queues(w: &mut World) -> Action {
    let tenant = frozen_queues(w, NO_EXPIRY);
    let zeros = Key::new("0").unwrap();
    w.must(add(&tenant, FreezeTarget::Prefix(zeros), NO_EXPIRY));
    w.last.push(remove_all(&tenant));
    Action::Expire
}

/// Each key of each multi-key waiter is compared with every prefix.
pub(crate) fn sweep_passes_frozen_waits(w: &mut World) -> Action {
    let tenant = tenant_with_prefixes(w);
    let held = w.request(&tenant, key_set(0));
    w.acquire(held);
    for _ in 0..100 {
        let wait = w.request(&tenant, key_set(0));
        w.acquire(wait);
    }
    let last = FreezeTarget::Key(key(63));
    w.last.push(add(&tenant, last, NO_EXPIRY));
    Action::Expire
}

pub(crate) fn expire_all_freezes(w: &mut World) -> Action {
    for _ in 0..32 {
        let tenant = w.tenant();
        let freeze = |number| add(&tenant, FreezeTarget::Key(long_key(number)), SHORT_MS);
        (0..FREEZES_PER_TENANT_MAX).find(|number| w.apply(freeze(*number)) != Outcome::Done);
    }
    Action::Expire
}

pub(crate) fn freeze_suspends_heavy_waits(w: &mut World) -> Action {
    let tenant = tenant_with_prefixes(w);
    w.crowded_keys(&tenant, &tenant, None);
    add(&tenant, FreezeTarget::All, NO_EXPIRY)
}

pub(crate) fn unfreeze_heavy_waits(w: &mut World) -> Action {
    let tenant = tenant_with_prefixes(w);
    w.crowded_keys(&tenant, &tenant, None);
    w.must(add(&tenant, FreezeTarget::All, NO_EXPIRY));
    w.drain();
    remove_all(&tenant)
}

pub(crate) fn pool_meets_all_prefixes(w: &mut World) -> Action {
    let tenant = tenant_with_prefixes(w);
    Action::Acquire(pools::request(w, &tenant, key_set(0)))
}
