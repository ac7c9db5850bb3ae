//! Describes the current holder in a `lock_held` response.

use evermind_lock::names::{IdentityId, Key, Resource};
use evermind_lock::outcome::{Outcome, Refusal};
use evermind_lock::view::GrantStatus;

use crate::backend::Backend;
use crate::contract::lock_replies::Config;
use crate::contract::problem::{Facts, Problem};
use crate::request::state::AppState;

/// Adds the current holder's details to a "lock held" error: owner label, metadata, lock delay, and
/// for a multi-key acquire the key that is held. They are read after the refusal, so they are
/// missing if the lock was released in between.
pub(super) fn describe_holder<B: Backend>(
    state: &AppState<B>,
    identity: &IdentityId,
    config: &Config,
    outcome: &Outcome,
    problem: Problem,
) -> Problem {
    let Outcome::Refused(Refusal::LockHeld {
        current: Some(current),
        ..
    }) = outcome
    else {
        return problem;
    };
    let token = current.fencing_token;
    let resource = |key: &Key| Resource {
        identity: identity.clone(),
        key: key.clone(),
    };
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
