//! Adds details about holders and waiters to the response to an acquire.
//!
//! The details are read from the local table after the decision, so they can be missing.

use std::iter::once;

use evermind_lock::names::{IdentityId, Key, Resource};
use evermind_lock::outcome::{Granted, HeldReason, Outcome, Refusal};
use evermind_lock::view::GrantStatus;

use crate::backend::Backend;
use crate::contract::lock_replies::Config;
use crate::contract::problem::{Facts, Problem};
use crate::contract::refusals::reserved;
use crate::request::state::AppState;

/// Adds the current holder's details to a "lock held" error: owner label, metadata, lock delay, and
/// for a multi-key acquire the key that is held. If there is no holder, adds the waiter for which
/// the lock is reserved.
pub(super) fn describe_holder<B: Backend>(
    state: &AppState<B>,
    identity: &IdentityId,
    config: &Config,
    outcome: &Outcome,
    problem: Problem,
) -> Problem {
    let Outcome::Refused(Refusal::LockHeld {
        current, reason, ..
    }) = outcome
    else {
        return problem;
    };
    let resource = |key: &Key| Resource {
        identity: identity.clone(),
        key: key.clone(),
    };
    let Some(current) = current else {
        // The other reasons explain the refusal better than a reservation does.
        if !matches!(reason, HeldReason::NoWait | HeldReason::WindowPassed) {
            return problem;
        }
        let reservation = state.find_local(|table| {
            let others = config.keys.iter().flat_map(|keys| keys.iter().skip(1));
            let mut keys = once(&config.key).chain(others);
            keys.find_map(|key| Some((key, table.reservation(&resource(key))?)))
        });
        return match reservation {
            Some((key, waiter)) => reserved(problem, key, waiter),
            None => problem,
        };
    };
    let token = current.fencing_token;
    let facts = state.find_local(|table| {
        let is_delayed =
            |resource: &Resource| table.grant_status(resource, token) == GrantStatus::Delayed;
        let held = match &config.keys {
            None => resource(&config.key),
            Some(keys) => keys
                .iter()
                .map(resource)
                .find(|one| table.fence_from(one, token).is_some() || is_delayed(one))?,
        };
        Some(Facts {
            delay: is_delayed(&held).then_some(current.expires_in_ms),
            description: table.description(&held, token),
            key: config.keys.is_some().then_some(held.key),
            ..Facts::default()
        })
    });
    match facts {
        Some(facts) => problem.facts(facts),
        None => problem,
    }
}

/// Sets `owner` and `fifo` in the response to a granted acquire to the values that the lock
/// actually has. These can differ from the request's values if its uuid already held the lock or
/// waited for it, because the first request with a uuid sets them.
pub(super) fn show_terms_in_force<B: Backend>(
    state: &AppState<B>,
    identity: &IdentityId,
    granted: &Granted,
    config: &mut Config,
) {
    let claims_order = config.fifo && granted.waited_ms > 0;
    if config.owner.is_none() && !claims_order {
        return;
    }
    let token = granted.fencing_token;
    let resource = Resource {
        identity: identity.clone(),
        key: config.key.clone(),
    };
    state.find_local(|table| {
        // The grant may have ended since.
        table.fence_from(&resource, token)?;
        if config.owner.is_some() {
            let description = table.description(&resource, token);
            config.owner = description.and_then(|description| description.owner);
        }
        if claims_order {
            config.fifo = table.is_fifo(&resource, token)?;
        }
        Some(())
    });
}
