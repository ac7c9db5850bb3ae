//! Adds, changes and removes freezes.

use crate::command::{AddFreeze, ChangeFreeze, RemoveFreeze};
use crate::freeze::{Freeze, FreezeKey, FreezeRecord, FreezeState, FreezeTarget};
use crate::ids::KeyId;
use crate::key_terms::Permission;
use crate::limits::{FREEZE_MS_MAX, NO_EXPIRY};
use crate::lock_event::{FreezeEnd, LockChange};
use crate::names::Key;
use crate::outcome::{Limit, Missing, Outcome, Refusal};
use crate::transition::Transition;

pub(super) fn add(t: &mut Transition<'_>, add: AddFreeze) -> Result<Outcome, Refusal> {
    let (key, prefix) = authorized(t, add.caller, add.key)?;
    check_target(prefix.as_ref(), &add.target)?;
    let now_ms = t.now_ms();
    let duration_ms = clamped_ms(add.duration_ms);
    let existing = look_up(t, &key);
    crate::mutant!(EndedFreezeRevived: let existing = existing.filter(|record| record.tombstone_ms().is_none()));
    if let Some(record) = existing {
        let view = record.view(&key.id, now_ms).ok_or(Refusal::FreezeEnded)?;
        let is_same = view.target == add.target
            && view.owner == add.owner
            && view.reason == add.reason
            && record
                .freeze()
                .is_some_and(|freeze| freeze.duration_ms == duration_ms);
        return is_same
            .then(|| Outcome::Frozen(Box::new(view)))
            .ok_or(Refusal::FreezeIdInUse);
    }
    let freezes = &t.state.freezes;
    if add.is_exclusive {
        let other = freezes
            .index
            .of_target(&key.tenant, add.target.clone())
            .filter(|(_, record)| record.is_in_force(now_ms))
            .find_map(|(id, record)| record.view(id, now_ms));
        if let Some(other) = other {
            return Err(Refusal::FreezeConflict(Box::new(other)));
        }
    }
    if !freezes.has_room_for(&key.tenant, &add.target, prefix.is_some()) {
        return Err(Refusal::LimitReached(Limit::Freezes));
    }
    let record = FreezeRecord {
        target: add.target,
        state: FreezeState::Active(Freeze {
            owner: add.owner,
            reason: add.reason,
            since_ms: now_ms,
            duration_ms,
            until_ms: now_ms.saturating_add(duration_ms),
        }),
        sweep: Some(freezes.next_sweep(&key.tenant, t.log_index)),
    };
    Ok(store(t, &key, record))
}

pub(super) fn change(t: &mut Transition<'_>, change: ChangeFreeze) -> Result<Outcome, Refusal> {
    let (key, mut record) = authorized_record(t, change.caller, change.key)?;
    let FreezeState::Active(freeze) = &mut record.state else {
        return Err(Refusal::FreezeEnded);
    };
    if let Some(owner) = change.owner {
        freeze.owner = Some(owner);
    }
    if let Some(reason) = change.reason {
        freeze.reason = reason;
    }
    if let Some(duration_ms) = change.duration_ms.map(clamped_ms) {
        freeze.duration_ms = duration_ms;
        freeze.until_ms = t.now_ms().saturating_add(duration_ms);
    }
    Ok(store(t, &key, record))
}

pub(super) fn remove(t: &mut Transition<'_>, remove: RemoveFreeze) -> Result<Outcome, Refusal> {
    let (key, record) = authorized_record(t, remove.caller, remove.key)?;
    if record.freeze().is_some() {
        t.end_freeze(&key, FreezeEnd::Removed);
    }
    Ok(Outcome::Unfrozen(record.target))
}

fn clamped_ms(duration_ms: u64) -> u64 {
    match duration_ms {
        NO_EXPIRY => NO_EXPIRY,
        ms => ms.clamp(1, FREEZE_MS_MAX),
    }
}

/// Stores and announces a freeze that has not ended.
fn store(t: &mut Transition<'_>, key: &FreezeKey, record: FreezeRecord) -> Outcome {
    let view = record
        .view(&key.id, t.now_ms())
        .expect("the freeze is active");
    t.state.freezes.put(key, record);
    t.state
        .note_freeze(&key.tenant, LockChange::Frozen, view.clone());
    Outcome::Frozen(Box::new(view))
}

/// Returns the record of a freeze, after ending the freeze if its time is up.
fn look_up(t: &mut Transition<'_>, key: &FreezeKey) -> Option<FreezeRecord> {
    let now_ms = t.now_ms();
    if t.state.freezes.get(key, now_ms)?.is_overdue(now_ms) {
        t.end_freeze(key, FreezeEnd::Expired);
    }
    t.state.freezes.get(key, now_ms).cloned()
}

/// Returns the full name and the record of a freeze that the caller may change.
fn authorized_record(
    t: &mut Transition<'_>,
    caller: Option<KeyId>,
    key: FreezeKey,
) -> Result<(FreezeKey, FreezeRecord), Refusal> {
    let (key, prefix) = authorized(t, caller, key)?;
    let record = look_up(t, &key).ok_or(Refusal::FreezeNotFound)?;
    check_target(prefix.as_ref(), &record.target)?;
    Ok((key, record))
}

/// Checks the caller's permission. Returns the name of the freeze in the caller's tenant, and the
/// prefix to which the caller is confined.
fn authorized(
    t: &mut Transition<'_>,
    caller: Option<KeyId>,
    key: FreezeKey,
) -> Result<(FreezeKey, Option<Key>), Refusal> {
    let Some(caller) = caller else {
        return Ok((key, None));
    };
    let wall_ms = t.state.wall_ms;
    let caller = t
        .state
        .accounts
        .caller(caller, Permission::Freeze, None, wall_ms)?;
    let tenant = caller.tenant;
    Ok((FreezeKey { tenant, ..key }, caller.prefix))
}

/// Fails unless every key of `target` starts with the caller's prefix.
pub(super) fn check_target(prefix: Option<&Key>, target: &FreezeTarget) -> Result<(), Refusal> {
    let is_inside = target.text().starts_with(prefix.map_or("", Key::as_str));
    is_inside
        .then_some(())
        .ok_or(Refusal::Forbidden(Missing::Prefix))
}
