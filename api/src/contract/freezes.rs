//! Validates the requests about freezes, and describes a freeze in responses and errors.

use evermind_lock::command::KeyId;
use evermind_lock::freeze::{AddFreeze, FreezeId, FreezeTarget, FreezeView};
use evermind_lock::limits::NO_EXPIRY;
use evermind_lock::names::{Key, Owner, Reason, TenantId};
use evermind_protocol::{Freeze, FreezeRequest};
use serde::Deserialize;

use super::accounts::optional_name;
use super::dates;
use super::problem::Problem;

/// The query of `DELETE /v1/freezes`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct TargetQuery {
    key: Option<String>,
    prefix: Option<String>,
    #[serde(default)]
    all: bool,
}

impl TargetQuery {
    pub(crate) fn target(&self) -> Result<FreezeTarget, Problem> {
        target(self.key.as_deref(), self.prefix.as_deref(), self.all)
    }
}

/// Validates the target of a change. A missing or empty one, as from an unset shell variable, never
/// means every key.
fn target(key: Option<&str>, prefix: Option<&str>, all: bool) -> Result<FreezeTarget, Problem> {
    let name = |field: &str, text: &str| {
        Key::new(text).map_err(|error| Problem::invalid_name(field, &error))
    };
    let why = match (key, prefix, all) {
        (Some(key), None, false) if key.contains('*') => {
            "key cannot contain `*`; hint: to cover many keys, send their common start as `prefix`"
        }
        (Some(key), None, false) if key.ends_with('/') => {
            "key cannot end in `/`; hint: to cover the keys that start with it, send it as `prefix`"
        }
        (Some(key), None, false) => return name("key", key).map(FreezeTarget::Key),
        (None, Some(""), false) => "prefix cannot be empty; hint: to cover every key, set `all`",
        (None, Some(prefix), false) if prefix.contains('*') => {
            "prefix cannot contain `*`; hint: send only the text before it, or set `all` to cover every key"
        }
        (None, Some(prefix), false) => return name("prefix", prefix).map(FreezeTarget::Prefix),
        (None, None, true) => return Ok(FreezeTarget::All),
        (None, None, false) => "one of `key`, `prefix` and `all` is required",
        _ => "`key`, `prefix` and `all` cannot be combined: send one of them",
    };
    Err(Problem::invalid(why))
}

/// Validates a request for a freeze. `caller` is `None` for an operator.
pub(crate) fn new_freeze(
    request: &FreezeRequest,
    caller: Option<KeyId>,
    tenant: TenantId,
    default_owner: Option<Owner>,
) -> Result<AddFreeze, Problem> {
    let (key, prefix) = (request.key.as_deref(), request.prefix.as_deref());
    let target = target(key, prefix, request.all)?;
    let reason = Reason::new(&request.reason);
    Ok(AddFreeze {
        caller,
        id: FreezeId { tenant, target },
        owner: optional_name("owner", request.owner.as_deref(), Owner::new)?.or(default_owner),
        reason: reason.map_err(|error| Problem::invalid_name("reason", &error))?,
        duration_ms: request.expires_in_ms.unwrap_or(NO_EXPIRY),
        replaces: request.replace,
    })
}

pub(crate) fn freeze_info(view: &FreezeView) -> Freeze {
    let text = || view.target.text().to_owned();
    let is_prefix = view.target.is_prefix();
    Freeze {
        key: (!is_prefix).then(text),
        prefix: is_prefix.then(text),
        reason: view.reason.to_string(),
        owner: view.owner.as_ref().map(Owner::to_string),
        frozen_for_ms: view.age_ms,
        expires_in_ms: Some(view.expires_in_ms).filter(|ms| *ms != NO_EXPIRY),
        no_expiry: view.expires_in_ms == NO_EXPIRY,
    }
}

/// Says who has frozen a target, until when and why. `wall_ms` is this node's wall clock.
pub(crate) fn freeze_text(freeze: &Freeze, wall_ms: u64) -> String {
    let owner = freeze.owner.as_ref();
    let by = owner.map_or_else(String::new, |owner| format!(" by {owner}"));
    let end_ms = freeze.expires_in_ms.map(|ms| wall_ms.saturating_add(ms));
    let end = end_ms.and_then(|ms| dates::format(ms.checked_next_multiple_of(1_000)?));
    let end = end.as_deref().unwrap_or("further notice");
    let (target, reason) = (freeze.target(), &freeze.reason);
    format!("{target} is frozen{by} until {end}: {reason}")
}

/// Adds a freeze to an error, and appends its description to the message.
pub(crate) fn also_frozen(problem: Problem, freeze: Freeze, wall_ms: u64) -> Problem {
    let detail = format!("{}; {}", problem.detail(), freeze_text(&freeze, wall_ms));
    problem.explain(detail).freeze(freeze)
}
