//! Reads leases, which may have no expiry.

use evermind_lock::command::LeaseChange;
use evermind_lock::limits::{self, LONG_LEASE_MS_MAX};

use super::fields::Fields;
use super::problem::Problem;

pub(super) const LEASE: &str = "lease";
pub(super) const NO_EXPIRY: &str = "noExpiry";
pub(super) const EXTEND_BY: &str = "extendBy";

const _: () = assert!(LONG_LEASE_MS_MAX == evermind_protocol::LONG_LEASE_MS_MAX);

/// Reads `lease` in ms, or `noExpiry` as [`limits::NO_EXPIRY`].
pub(super) fn read<const N: usize>(fields: &Fields<'_, N>) -> Result<Option<u64>, Problem> {
    match (
        fields.optional_number(LEASE, 1..=LONG_LEASE_MS_MAX)?,
        fields.flag(NO_EXPIRY)?,
    ) {
        (lease_ms, false) => Ok(lease_ms),
        (None, true) => Ok(Some(limits::NO_EXPIRY)),
        (Some(_), true) => Err(Problem::invalid(
            "`lease` and `noExpiry` cannot be combined: send one of them",
        )),
    }
}

/// Reads the change that an extend requests.
pub(super) fn change<const N: usize>(fields: &Fields<'_, N>) -> Result<LeaseChange, Problem> {
    match (
        fields.optional_number(EXTEND_BY, 1..=LONG_LEASE_MS_MAX)?,
        read(fields)?,
    ) {
        (Some(ms), None) => Ok(LeaseChange::Add(ms)),
        (None, Some(ms)) => Ok(LeaseChange::Set(ms)),
        (None, None) => Err(Problem::invalid(
            "extendBy is required, unless `lease` or `noExpiry` sets the remaining time",
        )),
        (Some(_), Some(_)) => Err(Problem::invalid(
            "`extendBy` cannot be combined with `lease` or `noExpiry`: send one of them",
        )),
    }
}
