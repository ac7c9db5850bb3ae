//! Freezes of targets that overlap, and admissions that pass them.

use evermind_lock::command::{Action, AddFreeze, AdmitWaiter, ChangeFreeze, KeyId, RemoveFreeze};
use evermind_lock::freeze::{FreezeKey, FreezeTarget};
use evermind_lock::names::{FreezeId, Key, Owner, Reason, Resource};

use super::locks::{self, LONG_LEASES};
use crate::names;
use crate::step::Step;
use crate::tenants::tenant_of;

fn target(step: &mut Step<'_>) -> FreezeTarget {
    match step.choices.within(0..=9) {
        0 => FreezeTarget::All,
        1 => FreezeTarget::Prefix(Key::new("key-").expect("a key")),
        // The prefix `key-1` also covers most keys of a flood.
        2 | 3 => FreezeTarget::Prefix(names::key(step.key())),
        _ => FreezeTarget::Key(names::key(step.key())),
    }
}

/// Returns an id that is mostly new, and otherwise likely to be in use or to have ended.
fn any_key(step: &mut Step<'_>) -> FreezeKey {
    let number = step.choices.sample(&[(1, 0..=1), (2, 2..=999)]);
    FreezeKey {
        tenant: tenant_of(step.caller()),
        id: FreezeId::new(&format!("freeze-{number}")).expect("an id"),
    }
}

/// Mostly returns the id of a current freeze, if there is one.
fn frozen(step: &mut Step<'_>) -> FreezeKey {
    let mut key = any_key(step);
    let freezes: Vec<_> = step.table.freezes(&key.tenant).collect();
    if !freezes.is_empty() && step.choices.percent(80) {
        key.id = step.choices.pick(&freezes).id;
    }
    key
}

/// Mostly the operator, or else an API key with or without the permission.
fn caller(step: &mut Step<'_>) -> Option<KeyId> {
    step.choices.maybe(30, 1..=11).map(KeyId)
}

fn owner(step: &mut Step<'_>) -> Option<Owner> {
    let name = step.choices.pick(&[None, Some("ann"), Some("ben")])?;
    Owner::new(name).ok()
}

fn reason(step: &mut Step<'_>) -> Reason {
    Reason::new(&format!("incident {}", step.choices.within(0..=9))).expect("a reason")
}

fn duration_ms(step: &mut Step<'_>) -> u64 {
    if step.choices.percent(25) {
        step.choices.sample(LONG_LEASES)
    } else {
        step.choices.sample(&[(1, 0..=1), (9, 1..=4_000)])
    }
}

pub(crate) fn add(step: &mut Step<'_>) -> Action {
    let add = Action::AddFreeze(AddFreeze {
        caller: caller(step),
        key: any_key(step),
        target: target(step),
        owner: owner(step),
        reason: reason(step),
        duration_ms: duration_ms(step),
        is_exclusive: step.choices.percent(30),
    });
    step.log.freeze_requests.push(add.clone());
    add
}

pub(crate) fn change(step: &mut Step<'_>) -> Action {
    Action::ChangeFreeze(ChangeFreeze {
        caller: caller(step),
        key: frozen(step),
        owner: owner(step),
        reason: step.choices.percent(50).then(|| reason(step)),
        duration_ms: step.choices.percent(50).then(|| duration_ms(step)),
    })
}

pub(crate) fn remove(step: &mut Step<'_>) -> Action {
    Action::RemoveFreeze(RemoveFreeze {
        caller: caller(step),
        key: frozen(step),
    })
}

/// Repeats a recent addition or admission as a new request, sometimes with one other field.
pub(crate) fn repeat(step: &mut Step<'_>) -> Action {
    if step.log.freeze_requests.is_empty() {
        return add(step);
    }
    let mut action = step.choices.recent(&step.log.freeze_requests, 3);
    match (&mut action, step.choices.within(0..=9)) {
        (Action::AddFreeze(add), 0) => add.target = target(step),
        (Action::AddFreeze(add), 1) => add.owner = owner(step),
        (Action::AddFreeze(add), 2) => add.reason = reason(step),
        (Action::AddFreeze(add), 3) => add.duration_ms = duration_ms(step),
        (Action::AdmitWaiter(admit), 0..=2) => admit.caller = step.forcing_caller(),
        _ => {}
    }
    action
}

/// Mostly admits a current waiter, and names the freezes over its keys.
pub(crate) fn admit(step: &mut Step<'_>) -> Action {
    let tenant = tenant_of(step.caller());
    let lock = |number| Resource {
        tenant: tenant.clone(),
        key: names::key(number),
    };
    let mut waits = Vec::new();
    for resource in (0..=3).map(lock) {
        let percent = match (step.table.freeze_of(&resource), step.table.lock(&resource)) {
            (Some(_), None) => 100,
            (Some(_), Some(_)) => 35,
            (None, _) => 5,
        };
        if step.choices.percent(percent) {
            let waiters = step.table.waiters(&resource, 0, 8).waiters.into_iter();
            waits.extend(waiters.map(|waiter| (resource.clone(), waiter.ticket)));
        }
    }
    if waits.is_empty() && step.choices.percent(90) {
        // Prepare a later admission.
        if step.table.freezes(&tenant).next().is_none() {
            return add(step);
        }
        return locks::acquire(step);
    }
    let (resource, ticket) = if waits.is_empty() || step.choices.percent(5) {
        (lock(step.key()), step.choices.number(0..=9))
    } else {
        step.choices.pick(&waits)
    };
    let names_all = step.choices.percent(60);
    let mut freezes: Vec<_> = step
        .table
        .freezes(&tenant)
        .filter(|freeze| names_all || freeze.target.covers(resource.key.as_str()))
        .filter(|_| step.choices.percent(90))
        .map(|freeze| freeze.id)
        .collect();
    if step.choices.percent(5) {
        freezes.push(any_key(step).id);
    }
    let admit = Action::AdmitWaiter(AdmitWaiter {
        caller: step.forcing_caller().filter(|_| step.choices.percent(60)),
        resource,
        ticket,
        freezes,
        admitted_by: Owner::new("ann").expect("an owner"),
    });
    step.log.freeze_requests.push(admit.clone());
    admit
}
