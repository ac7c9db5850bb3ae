//! The steps of stages, and the requests of other processes that share their grants.

use evermind_lock::claim::{Adoption, GrantSource};
use evermind_lock::command::{
    Action, Extend, ForceRelease, LeaseChange, LockMode, Release, StageName, StageRequest,
    StageStep, StageTerms,
};
use evermind_lock::limits::{LEASE_MS_MAX, OWNER_BYTES_MAX};
use evermind_lock::names::{Owner, Reason, Resource};
use evermind_lock::table::AttachmentState;

use super::locks::{self, LONG_LEASES};
use super::{idempotency, members};
use crate::names;
use crate::step::Step;
use crate::tenants::{resource_of, tenant_of};

/// Starts a stage of a recent grant, mostly with the number that an adoption would return.
pub(crate) fn start(step: &mut Step<'_>) -> Action {
    let mut grants = Vec::new();
    for (id, acquire) in step.log.acquires.iter().rev().take(12) {
        let resource = resource_of(acquire);
        let state = step.table.attachment(*id, &resource, &acquire.holder);
        if let AttachmentState::Holds(granted) = state
            && let Some(next) = step.table.next_stage(&resource, &acquire.holder)
        {
            grants.push((acquire.clone(), granted, next));
        }
    }
    if grants.is_empty() {
        return locks::acquire(step);
    }
    let (acquire, granted, next) = step.choices.pick(&grants);
    let keys = match granted.member {
        Some(member) => member.into(),
        None if step.choices.percent(50) => acquire.claim.lock_keys(),
        None => step.choices.pick(acquire.claim.keys()).into(),
    };
    let name = name_near(step, next);
    let request = StageRequest {
        name,
        step: any_step(step, [16, 3, 1]),
    };
    Action::Extend(Extend {
        caller: acquire.caller,
        keys,
        holder: acquire.holder,
        fencing_token: step.choices.percent(80).then_some(granted.fencing_token),
        change: LeaseChange::AtLeast(grant_ms(step)),
        stage: Some(Box::new(request)),
        idempotency: idempotency::any(step, ()),
    })
}

/// Returns another request for the grant of a recent stage, by that stage or by another process.
pub(crate) fn follow_up(step: &mut Step<'_>) -> Action {
    let entries = step.log.entries.iter().rev();
    let earlier = entries.filter_map(|(_, command)| match &command.action {
        Action::Extend(extend) => Some((extend.clone(), extend.stage.clone()?)),
        _ => None,
    });
    let earlier: Vec<_> = earlier.take(3).collect();
    if earlier.is_empty() {
        return start(step);
    }
    let (mut extend, mut stage) = step.choices.pick(&earlier);
    let resource = Resource {
        tenant: tenant_of(extend.caller),
        key: extend.keys.first().clone(),
    };
    if step.table.lock(&resource).is_none() && step.choices.percent(80) {
        return start(step);
    }
    if step.choices.percent(10) {
        // A retry, with the same `Idempotency-Key` or sequence number.
        return Action::Extend(extend);
    }
    if step.choices.percent(20) {
        stage.name = name_near(step, stage.name.number.saturating_add(1));
    }
    extend.idempotency = idempotency::any(step, ());
    match step.choices.within(0..=19) {
        0..10 => {
            stage.step = any_step(step, [2, 5, 3]);
            extend.change = LeaseChange::AtLeast(grant_ms(step));
            extend.stage = Some(stage);
            Action::Extend(extend)
        }
        10..12 => {
            let change = [LeaseChange::Set, LeaseChange::Set, LeaseChange::Add];
            extend.change = step.choices.pick(&change)(step.choices.number(1..=1_000));
            extend.stage = None;
            Action::Extend(extend)
        }
        12..15 => release(step, extend, None),
        15..17 => release(step, extend, Some(stage.name)),
        17..19 => acquire_again(step, &extend),
        _ => Action::ForceRelease(ForceRelease {
            caller: None,
            resource,
            fencing_token: extend.fencing_token.unwrap_or_default(),
            reason: Reason::new("it hangs").expect("a reason"),
            is_immediate: step.choices.percent(40),
        }),
    }
}

/// Begins a hold-off while stages live, as a restore does. Only the first has an effect.
pub(crate) fn hold_off(step: &mut Step<'_>) -> Action {
    let mut action = members::initialize(step);
    if let Action::Initialize(initial) = &mut action {
        initial.hold_off_ms = step.choices.within(500..=4_000);
    }
    action
}

fn name_near(step: &mut Step<'_>, next: u64) -> StageName {
    let numbers = [
        (8, next),
        (2, next.saturating_sub(1).max(1)),
        (1, next.saturating_add(1)),
    ];
    let number = step.choices.weighted(&numbers);
    StageName {
        number: step.choices.distort(number),
        id: names::holder(step.choices.within(0..=1)),
    }
}

/// `weights` are those of a start, a renewal and an end.
fn any_step(step: &mut Step<'_>, weights: [u64; 3]) -> StageStep {
    let leases = [
        (1, 0..=1),
        (18, 1..=3_000),
        (1, LEASE_MS_MAX..=LEASE_MS_MAX + 1),
    ];
    let owner = "o".repeat(step.choices.pick(&[0, 5, OWNER_BYTES_MAX]));
    let terms = StageTerms {
        lease_ms: step.choices.sample(&leases),
        owner: Owner::new(&owner).ok(),
    };
    let start = StageStep::Start {
        terms: terms.clone(),
        ignores_freezes: step.choices.percent(30),
    };
    let steps = [
        start,
        StageStep::Renew(terms),
        StageStep::End(locks::outcome(step)),
    ];
    let weighted: Vec<_> = weights.into_iter().zip(steps).collect();
    step.choices.weighted(&weighted)
}

fn grant_ms(step: &mut Step<'_>) -> u64 {
    if step.choices.percent(5) {
        return step.choices.sample(LONG_LEASES);
    }
    step.choices.number(1..=4_000)
}

fn release(step: &mut Step<'_>, extend: Extend, stage: Option<StageName>) -> Action {
    let delays = [
        (10, 0..=0),
        (9, 1..=4_000),
        (1, LEASE_MS_MAX..=LEASE_MS_MAX + 1),
    ];
    Action::Release(Release {
        caller: extend.caller,
        keys: extend.keys,
        holder: extend.holder,
        fencing_token: extend.fencing_token,
        after_ms: step.choices.sample(&delays),
        outcome: locks::outcome(step),
        stage: stage.map(Box::new),
        idempotency: extend.idempotency,
    })
}

/// Repeats the acquire of a grant, adopts the grant, or downgrades it.
fn acquire_again(step: &mut Step<'_>, extend: &Extend) -> Action {
    let mut acquires = step.log.acquires.iter().map(|(_, acquire)| acquire);
    let own = acquires.rfind(|acquire| {
        acquire.holder == extend.holder && acquire.claim.keys().contains(extend.keys.first())
    });
    let Some(mut acquire) = own.cloned() else {
        return locks::acquire(step);
    };
    match step.choices.within(0..=3) {
        0 => {}
        1 => acquire.claim.options.mode = LockMode::Shared,
        _ => {
            let fencing_token = extend.fencing_token;
            let source = GrantSource::Adoption(Adoption { fencing_token });
            acquire.claim.options.set_source(source);
        }
    }
    acquire.idempotency = idempotency::any(step, ());
    Action::Acquire(acquire)
}
