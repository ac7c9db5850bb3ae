//! The rules of stages, which acquires, extends and releases apply to a grant that has one.
//!
//! Two invariants keep a second process from working under a grant:
//!
//! 1. A stage starts only if its number is higher than the latest stage's, and that stage is over.
//! 2. A grant expires no earlier than its live stage. A release that does not name the stage is
//!    *pending*: it only shortens the grant to the stage, so the grant expires if the stage lapses.

use crate::job_outcome::JobOutcome;
use crate::key_set::KeySet;
use crate::limits::{HOLDING_BYTES, LEASE_MS_MAX, OWNER_BYTES_MAX, STAGE_BYTES};
use crate::names::{Holder, Owner, Resource};
use crate::outcome::Refusal;
use crate::stage::{PendingRelease, Stage, StageName, StageRequest, StageStep};
use crate::state::{State, Subject};
use crate::transition::Transition;

const RELEASED: Refusal = Refusal::GrantEnded { attempts: 0 };

/// Refuses an acquire by the holder of a grant whose latest stage is `stage`, if that stage still
/// excludes others, or the grant was released during it.
pub(super) fn check_acquire(stage: &Stage, is_adoption: bool, now_ms: u64) -> Result<(), Refusal> {
    match stage.pending {
        Some(_) if is_adoption => Err(RELEASED),
        None if !stage.excludes_others(now_ms) => Ok(()),
        _ => Err(Refusal::StageBlocked),
    }
}

/// Returns the latest stage if `name` is its name, and `None` if `name` may become the next stage.
/// `conflict` is the refusal for any other name. `has_worked` is true for a renewal or a release.
pub(super) fn named<'a>(
    state: &State,
    latest: Option<&'a Stage>,
    name: &StageName,
    has_worked: bool,
    conflict: Refusal,
) -> Result<Option<&'a Stage>, Refusal> {
    let Some(latest) = latest else {
        return Ok(None);
    };
    // No stage starts during a hold-off. So a process that has worked with a higher number started
    // in the lost cluster, after the stage in the backup was over. The number alone does not show
    // that: an adoption can return it while the previous stage lives.
    let is_replaced = has_worked && state.hold_off.left_ms(state.now_ms) > 0;
    let is_over = !latest.excludes_others(state.now_ms) || is_replaced;
    match latest.pending {
        _ if latest.name == *name => Ok(Some(latest)),
        _ if crate::mutant!(SecondStageAdmitted) && latest.name.number == name.number => Ok(None),
        _ if name.number <= latest.name.number => Err(conflict),
        Some(_) => Err(RELEASED),
        None if is_over => Ok(None),
        None => Err(conflict),
    }
}

/// Returns the refusal for a step whose stage does not live, and cannot start.
pub(super) fn conflict(step: &StageStep) -> Refusal {
    match step {
        StageStep::Start { .. } => Refusal::StageBlocked,
        StageStep::Renew(_) | StageStep::End(_) => Refusal::StageEnded,
    }
}

/// Applies the stage's part of an extend to the grant of `holder`, which may last for `allowed_ms`
/// more. Returns the stage as it is now stored, and the release that its end has made due.
pub(super) fn step(
    t: &mut Transition<'_>,
    resource: &Resource,
    holder: &Holder,
    request: &StageRequest,
    allowed_ms: u64,
) -> Result<(Stage, Option<PendingRelease>), Refusal> {
    let now_ms = t.now_ms();
    let terms = request.step.terms();
    let latest = t.state.held_by(resource, holder)?.0.grants.stage_of(holder);
    let has_worked = matches!(request.step, StageStep::Renew(_));
    let mut stage = match named(
        t.state,
        latest,
        &request.name,
        has_worked,
        conflict(&request.step),
    )? {
        Some(latest) if terms.is_none() || latest.is_live(now_ms) => latest.clone(),
        Some(_) => return Err(conflict(&request.step)),
        None => start(t, resource, holder, request)?,
    };
    let mut due = if let Some(terms) = terms {
        let lease_ms = terms.lease_ms.clamp(1, LEASE_MS_MAX);
        stage.renew(lease_ms.min(allowed_ms), now_ms);
        None
    } else {
        stage.end(now_ms)
    };
    t.state.locks.set_stage(resource, holder, &stage);
    if let StageStep::End(Some(outcome)) = &request.step {
        report(t, resource, holder, outcome)?;
        // The release was sent before the work ended, so it cannot know better.
        if let Some(due) = due.as_mut().filter(|_| !outcome.is_success) {
            due.outcome = None;
        }
    }
    Ok((stage, due))
}

/// Emits the outcome of a stage.
fn report(
    t: &mut Transition<'_>,
    resource: &Resource,
    holder: &Holder,
    outcome: &JobOutcome,
) -> Result<(), Refusal> {
    let (lock, grant) = t.state.held_by(resource, holder)?;
    let token = grant.fencing_token;
    let options = lock.grants.options_of(token).clone();
    let keys = options.keys.all();
    let subject = Subject {
        held_ms: Some(grant.origin.held_ms(t.now_ms())),
        ..Subject::holder(holder, options.mode, keys)
    };
    t.state
        .note_finished(&resource.first_lock(keys), subject, token, outcome);
    Ok(())
}

/// Checks the limits and the freezes for a new stage, and returns that stage.
///
/// A stage that only ends is stored too, so that a late copy of its start is refused.
fn start(
    t: &mut Transition<'_>,
    resource: &Resource,
    holder: &Holder,
    request: &StageRequest,
) -> Result<Stage, Refusal> {
    let (lock, grant) = t.state.held_by(resource, holder)?;
    let (keys, token) = (lock.grants.keys().cloned(), grant.fencing_token);
    let bytes = keys.as_ref().map_or(1, KeySet::count) as usize * (HOLDING_BYTES + STAGE_BYTES);
    if lock.grants.stage_of(holder).is_none()
        && let Some(limit) = t.state.locks.limit_for_bytes(&resource.tenant, bytes)
    {
        return Err(Refusal::LimitReached(limit));
    }
    let delay_ms = lock.grants.options_of(token).lock_delay_ms;
    let terms = request.step.terms();
    let owner = terms.and_then(|terms| terms.owner.clone());
    let stage = Stage::new(request.name.clone(), owner, delay_ms, t.now_ms());
    if terms.is_some() && t.state.stage_freeze(resource, holder).is_some() {
        if let StageStep::Start {
            ignores_freezes: false,
            ..
        } = request.step
        {
            return Err(Refusal::StageFrozen);
        }
        t.state
            .note_admission(resource, keys.as_ref(), token, &label(&stage));
    }
    Ok(stage)
}

/// Returns the name under which the history records a stage that has passed a freeze.
fn label(stage: &Stage) -> Owner {
    let number = stage.name.number;
    let text = match &stage.owner {
        Some(owner) => format!("stage {number} of {owner}"),
        None => format!("stage {number}"),
    };
    let text = &text[..text.floor_char_boundary(OWNER_BYTES_MAX)];
    Owner::new(text).expect("the label is short, and has no control characters")
}

/// Returns the remaining time of a grant with `stage`, for which `requested_ms` are requested.
pub(super) fn grant_left_ms(stage: &Stage, requested_ms: u64, now_ms: u64) -> u64 {
    let own_ms = match &stage.pending {
        Some(pending) => pending.until_ms.saturating_sub(now_ms),
        None => requested_ms,
    };
    own_ms.max(stage.left_ms(now_ms).unwrap_or(0))
}
