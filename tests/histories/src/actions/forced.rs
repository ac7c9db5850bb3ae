//! Forced changes to the grants, waits and sessions of other clients.

use evermind_lock::command::{Action, CloseSession, EvictWaiter, ForceRelease, SetLimit};
use evermind_lock::names::{Owner, Reason, Resource};

use crate::mix::Mix;
use crate::names::{self, SEMAPHORE};
use crate::step::Step;
use crate::tenants::{resource_of, tenant_of};

fn resource(step: &mut Step<'_>) -> Resource {
    Resource {
        tenant: tenant_of(step.caller()),
        key: names::key(step.key()),
    }
}

fn named(step: &Step<'_>, action: Action) -> Action {
    let name = Owner::new("ann").expect("a name");
    action.by(name, step.table.cluster_version())
}

pub(crate) fn release(step: &mut Step<'_>) -> Action {
    let age_max = if step.mix == Mix::Floods { 200 } else { 5 };
    let age = step.choices.within(1..=age_max);
    let token = step.table.next_fencing_token().saturating_sub(age);
    let action = Action::ForceRelease(ForceRelease {
        caller: step.forcing_caller(),
        resource: resource(step),
        fencing_token: step.choices.distort(token),
        reason: Reason::new("it hangs").expect("a reason"),
        is_immediate: step.choices.percent(40),
    });
    named(step, action)
}

pub(crate) fn evict(step: &mut Step<'_>) -> Action {
    let resource = resource(step);
    let holder = step.holder();
    let ticket = step.table.ticket(&resource, &holder).unwrap_or(1);
    Action::EvictWaiter(EvictWaiter {
        caller: step.forcing_caller(),
        resource,
        ticket: step.choices.distort(ticket),
    })
}

pub(crate) fn set_limit(step: &mut Step<'_>) -> Action {
    // Prefer a semaphore that has holders or waiters.
    let semaphore = names::key(SEMAPHORE);
    let mut acquires = step.log.acquires.iter().map(|(_, acquire)| acquire);
    let used = acquires.rfind(|acquire| *acquire.claim.first_key() == semaphore);
    let used = used.map(resource_of).filter(|_| step.choices.percent(75));
    Action::SetLimit(SetLimit {
        caller: step.forcing_caller(),
        resource: used.unwrap_or_else(|| resource(step)),
        limit: step.choices.sample_u32(match step.mix {
            Mix::Floods => &[(1, 0..=130)],
            _ => &[(1, 0..=1), (3, 2..=6)],
        }),
    })
}

pub(crate) fn close_session(step: &mut Step<'_>) -> Action {
    let open = step.table.list_sessions(None, None, 3).sessions;
    let (tenant, number) = match open.get(step.choices.pick(&[0_usize, 1, 2])) {
        Some(session) => (session.tenant.clone(), session.number),
        None => (tenant_of(step.caller()), step.choices.within(0..=2)),
    };
    let action = Action::CloseSession(CloseSession {
        caller: step.forcing_caller(),
        tenant,
        number: step.choices.distort(number),
        is_immediate: step.choices.percent(40),
    });
    named(step, action)
}
