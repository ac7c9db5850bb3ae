//! Changes to licences and API keys. Invalidating a key cancels its waits.

use crate::command::UpdateLicence;
use crate::ids::{KeyHash, KeyId, LicenceId};
use crate::names::IdentityId;
use crate::outcome::{Refusal, RevokeReason};
use crate::transition::Transition;

type Result = std::result::Result<(), Refusal>;

pub(super) fn update_licence(t: &mut Transition<'_>, update: UpdateLicence) -> Result {
    let renewed = t.state.accounts.update(update, t.state.wall_ms)?;
    // The expiry cancelled these waits. Remove them now, or a later entry would cancel new waits
    // too.
    for key in renewed {
        t.end_all_waits_of_key(key);
    }
    // The new date may have passed.
    t.revoke_expired();
    Ok(())
}

pub(super) fn revoke_licence(t: &mut Transition<'_>, id: LicenceId) -> Result {
    for key in t.state.accounts.revoke(id, t.state.wall_ms)? {
        t.revoke(key, RevokeReason::LicenceInactive);
    }
    Ok(())
}

pub(super) fn add_api_key(t: &mut Transition<'_>, hash: KeyHash, identity: &IdentityId) -> Result {
    let accounts = &mut t.state.accounts;
    let dropped = accounts.add_configured_key(hash, identity, t.state.wall_ms)?;
    end_waits(t, dropped);
    Ok(())
}

pub(super) fn delete_api_key(t: &mut Transition<'_>, licence: &KeyHash, hash: KeyHash) -> Result {
    let accounts = &mut t.state.accounts;
    let deleted = accounts.delete_key(licence, hash, t.state.wall_ms)?;
    end_waits(t, deleted);
    Ok(())
}

pub(super) fn delete_by_id(t: &mut Transition<'_>, licence: LicenceId, key: KeyId) -> Result {
    let deleted = t.state.accounts.delete_key_by_id(licence, key)?;
    end_waits(t, deleted);
    Ok(())
}

fn end_waits(t: &mut Transition<'_>, deleted: Option<KeyId>) {
    if let Some(key) = deleted {
        t.revoke(key, RevokeReason::KeyDeleted);
    }
}
