//! Adds, replaces and removes freezes.

use crate::command::{AddFreeze, RemoveFreeze};
use crate::freeze::{Freeze, FreezeId};
use crate::ids::KeyId;
use crate::key_terms::Permission;
use crate::limits::{FREEZE_MS_MAX, NO_EXPIRY};
use crate::lock_event::{FreezeEnd, LockChange};
use crate::names::Key;
use crate::outcome::{Limit, Missing, Refusal};
use crate::transition::Transition;

pub(super) fn add(t: &mut Transition<'_>, add: AddFreeze) -> Result<(), Refusal> {
    let (id, is_confined) = authorized(t, add.caller, add.id)?;
    let since_ms = frozen_since_ms(t, &id);
    if since_ms.is_some() && !add.replaces {
        return Err(Refusal::AlreadyFrozen);
    }
    if !t.state.freezes.has_room_for(&id, is_confined) {
        return Err(Refusal::LimitReached(Limit::Freezes));
    }
    let now_ms = t.now_ms();
    let freeze = Freeze {
        owner: add.owner,
        reason: add.reason,
        since_ms: since_ms.unwrap_or(now_ms),
        until_ms: match add.duration_ms {
            NO_EXPIRY => NO_EXPIRY,
            ms => now_ms.saturating_add(ms.clamp(1, FREEZE_MS_MAX)),
        },
    };
    let view = freeze.view(&id.target, now_ms);
    let sweep = t.state.freezes.next_sweep(&id.tenant, t.log_index);
    t.state.freezes.change(&id, |record| {
        if record.freeze.replace(freeze).is_none() {
            record.sweep = Some(sweep);
        }
    });
    t.state.note_freeze(&id.tenant, LockChange::Frozen, view);
    Ok(())
}

pub(super) fn remove(t: &mut Transition<'_>, remove: RemoveFreeze) -> Result<(), Refusal> {
    let (id, _) = authorized(t, remove.caller, remove.id)?;
    frozen_since_ms(t, &id).ok_or(Refusal::FreezeNotFound)?;
    t.end_freeze(&id, FreezeEnd::Removed);
    Ok(())
}

/// Returns the start of a target's freeze; `None` if it has none. Ends a freeze whose time is up.
fn frozen_since_ms(t: &mut Transition<'_>, id: &FreezeId) -> Option<u64> {
    let freeze = t.state.freezes.records().get(id)?.freeze.as_ref()?;
    if freeze.until_ms >= t.now_ms() {
        return Some(freeze.since_ms);
    }
    t.end_freeze(id, FreezeEnd::Expired);
    None
}

/// Checks that the caller may freeze a target, and returns the target in the caller's tenant. Also
/// returns whether the caller is confined to a prefix.
fn authorized(
    t: &mut Transition<'_>,
    caller: Option<KeyId>,
    id: FreezeId,
) -> Result<(FreezeId, bool), Refusal> {
    let Some(caller) = caller else {
        return Ok((id, false));
    };
    let wall_ms = t.state.wall_ms;
    let caller = (t.state.accounts).caller(caller, Permission::Freeze, None, wall_ms)?;
    let prefix = caller.prefix.as_ref().map_or("", Key::as_str);
    if !id.target.text().starts_with(prefix) {
        return Err(Refusal::Forbidden(Missing::Prefix));
    }
    let id = FreezeId {
        tenant: caller.tenant,
        target: id.target,
    };
    Ok((id, caller.prefix.is_some()))
}
