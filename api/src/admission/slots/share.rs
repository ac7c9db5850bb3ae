//! The place of one connection in its licence's share of the node.

use evermind_admission::limits::{CONNECTION_UNITS, HOLDER_UNITS};
use evermind_admission::{FairShare, Permit, Refusal};
use evermind_lock::command::LicenceId;

/// A connection beyond its licence's share is still served, because its client may hold a lock. It
/// takes no units, which would reduce the shares of the other licences.
#[derive(Default)]
pub(super) struct Share {
    permit: Option<Permit>,
    /// True once the node has admitted the client, or has renewed or released a lock for it.
    is_holder: bool,
    /// The licence that had no room at the latest request, unless the client is a holder.
    refusal: Option<(LicenceId, Refusal)>,
    /// True if the success of the current request makes the client a holder.
    is_for_locks: bool,
}

impl Share {
    pub(super) fn is_counted(&self) -> bool {
        self.permit.is_some()
    }

    /// Returns `true` if the connection has used an API key that may hold locks.
    pub(super) fn may_hold(&self) -> bool {
        self.is_holder || self.refusal.is_some()
    }

    pub(super) fn check_room(&self) -> Result<(), (LicenceId, Refusal)> {
        self.refusal.map_or(Ok(()), Err)
    }

    /// Takes units from `pool` for a connection that has none, if `licence` has room.
    pub(super) fn begin_request(
        &mut self,
        pool: &FairShare,
        licence: LicenceId,
        is_for_locks: bool,
    ) {
        let taken = take_units(pool.empty_permit(licence), self.is_holder);
        let refusal = taken.as_ref().err().copied();
        self.permit = taken.ok();
        self.refusal = refusal
            .filter(|_| !self.is_holder)
            .map(|refusal| (licence, refusal));
        self.is_for_locks = is_for_locks;
    }

    /// Records the end of a request that was not turned away.
    pub(super) fn end_request(&mut self) {
        if !self.is_holder && (self.is_counted() || self.is_for_locks) {
            self.is_holder = true;
            self.refusal = None;
            // Many waits can end together, so the connection needs room again.
            self.permit = self
                .permit
                .take()
                .and_then(|permit| take_units(permit, true).ok());
        }
    }

    /// Returns the units until the next request with a key.
    pub(super) fn leave(&mut self) {
        self.permit = None;
    }
}

fn take_units(mut permit: Permit, is_holder: bool) -> Result<Permit, Refusal> {
    permit.resize(0);
    permit.grow(CONNECTION_UNITS)?;
    if is_holder {
        permit.resize(HOLDER_UNITS);
    }
    Ok(permit)
}
