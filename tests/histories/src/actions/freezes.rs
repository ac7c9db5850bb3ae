//! Freezes of targets that overlap.

use evermind_lock::command::{Action, AddFreeze, KeyId, RemoveFreeze};
use evermind_lock::freeze::{FreezeId, FreezeTarget};
use evermind_lock::names::{Key, Owner, Reason};

use super::locks::LONG_LEASES;
use crate::names;
use crate::step::Step;
use crate::tenants::tenant_of;

fn id(step: &mut Step<'_>) -> FreezeId {
    let target = match step.choices.within(0..=9) {
        0 => FreezeTarget::All,
        1 => FreezeTarget::Prefix(Key::new("key-").expect("a key")),
        // The prefix `key-1` also covers most keys of a flood.
        2 | 3 => FreezeTarget::Prefix(names::key(step.key())),
        _ => FreezeTarget::Key(names::key(step.key())),
    };
    FreezeId {
        tenant: tenant_of(step.caller()),
        target,
    }
}

/// Mostly returns the target of a current freeze, if there is one.
fn frozen(step: &mut Step<'_>) -> FreezeId {
    let id = id(step);
    let targets = step.table.freezes(&id.tenant).map(|freeze| freeze.target);
    let targets: Vec<_> = targets.collect();
    if targets.is_empty() || step.choices.percent(15) {
        return id;
    }
    FreezeId {
        target: step.choices.pick(&targets),
        ..id
    }
}

/// Mostly the operator, or else an API key with or without the permission.
fn caller(step: &mut Step<'_>) -> Option<KeyId> {
    step.choices.maybe(30, 1..=11).map(KeyId)
}

pub(crate) fn add(step: &mut Step<'_>) -> Action {
    let id = if step.choices.percent(25) {
        frozen(step)
    } else {
        id(step)
    };
    let duration_ms = if step.choices.percent(15) {
        step.choices.sample(LONG_LEASES)
    } else {
        step.choices.sample(&[(1, 0..=1), (9, 1..=4_000)])
    };
    let number = step.log.entries.len();
    Action::AddFreeze(AddFreeze {
        caller: caller(step),
        id,
        owner: Owner::new("ann").ok().filter(|_| step.choices.percent(50)),
        reason: Reason::new(&format!("incident {number}")).expect("a reason"),
        duration_ms,
        replaces: step.choices.percent(50),
    })
}

pub(crate) fn remove(step: &mut Step<'_>) -> Action {
    Action::RemoveFreeze(RemoveFreeze {
        caller: caller(step),
        id: frozen(step),
    })
}
