//! Reads leases, which may have no expiry.

use evermind_lock::command::LeaseChange;
use evermind_lock::limits::{self, LONG_LEASE_MS_MAX};
use evermind_protocol::ExtendRequest;

use super::problem::Problem;

const _: () = assert!(LONG_LEASE_MS_MAX == evermind_protocol::LONG_LEASE_MS_MAX);

/// Returns `lease` in ms, or [`limits::NO_EXPIRY`] for `noExpiry`.
pub(super) fn read(lease_ms: Option<u64>, no_expiry: bool) -> Result<Option<u64>, Problem> {
    match (lease_ms, no_expiry) {
        (lease_ms, false) => Ok(lease_ms),
        (None, true) => Ok(Some(limits::NO_EXPIRY)),
        (Some(_), true) => Err(Problem::invalid(
            "`lease` and `noExpiry` cannot be combined: send one of them",
        )),
    }
}

/// Returns the change that an extend requests.
pub(super) fn change<S>(request: &ExtendRequest<S>) -> Result<LeaseChange, Problem> {
    let lease_ms = read(request.lease_ms, request.no_expiry)?;
    match (request.extend_by_ms, request.at_least_ms, lease_ms) {
        (Some(ms), None, None) => Ok(LeaseChange::Add(ms)),
        (None, Some(ms), None) => Ok(LeaseChange::AtLeast(ms)),
        (None, None, Some(ms)) => Ok(LeaseChange::Set(ms)),
        (None, None, None) => Err(Problem::invalid(
            "extendBy is required, unless `atLeast`, `lease` or `noExpiry` sets the remaining time",
        )),
        (Some(_), None, Some(_)) => Err(Problem::invalid(
            "`extendBy` cannot be combined with `lease` or `noExpiry`: send one of them",
        )),
        (_, Some(_), _) => Err(Problem::invalid(
            "`atLeast` cannot be combined with `extendBy`, `lease` or `noExpiry`: send one of them",
        )),
    }
}
