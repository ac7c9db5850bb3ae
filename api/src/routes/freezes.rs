//! `/v1/freezes` and `/admin/freezes/{identity}`.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use evermind_lock::command::Action;
use evermind_lock::freeze::{AddFreeze, FreezeId, FreezeTarget, FreezeView, RemoveFreeze};
use evermind_lock::key_terms::Permission;
use evermind_lock::limits::LICENCES_MAX;
use evermind_lock::names::{Owner, TenantId};
use evermind_lock::outcome::Outcome;
use evermind_lock::table::LockTable;
use evermind_protocol::{Code, Freeze, FreezeList, FreezeRemoved, FreezeRequest};
use evermind_raft::api::Consistency;
use http::{Request, Response};

use super::audit::{Record, Sender};
use super::read::check_terms;
use crate::backend::Backend;
use crate::contract::decode;
use crate::contract::encode::{json, json_bytes, ok};
use crate::contract::freezes::{TargetQuery, freeze_info, freeze_text, new_freeze};
use crate::contract::problem::{Facts, Problem};
use crate::contract::query::FreezesQuery;
use crate::request::auth::prefix_of;
use crate::request::extract::{Principal, Query, TargetTenant};
#[cfg(test)]
use crate::request::parameters as param;
use crate::request::state::AppState;
use crate::request::{body, respond};

/// Freeze a key or a prefix
///
/// While a freeze covers a key, that key gets no new grant. Holders keep their locks, and waiters
/// keep their positions. A target has one freeze, so a repeated request fails with 409
/// `already_frozen`, unless it sets `replace`. Requires an API key with the `freeze` permission, or
/// the admin token and an identity that a licence has.
#[cfg_attr(test, utoipa::path(
    post, path = "/v1/freezes", operation_id = "addFreeze", tag = "lock-admin",
    request_body(content = ref("#/components/schemas/FreezeRequest")),
    responses((status = 200, description = "The target is frozen",
        body = ref("#/components/schemas/Freeze"))),
    extensions(("x-errors" = json!("AlreadyFrozen LimitReached NotReady OutcomeUnknown"))),
))]
pub(crate) async fn add<B: Backend>(
    TargetTenant(who, tenant): TargetTenant,
    State(state): State<Arc<AppState<B>>>,
    sender: Sender,
    request: Request<Body>,
) -> Result<Response<Body>, Problem> {
    let bytes = body::take(request, state.limits.body_timeout).await?;
    let request: FreezeRequest = decode::body(&bytes)?;
    let soften = |problem: Problem| problem.soften(request.soft_fail);
    let add = new_freeze(&request, who.key(), tenant, default_owner(&who)).map_err(soften)?;
    who.may(&state, Permission::Freeze, add.id.target.text())
        .map_err(soften)?;
    if who.key().is_none() {
        let checked = check_tenant(&state, &add.id.tenant).await;
        checked.map_err(soften)?;
    }
    let (id, action) = (add.id.clone(), Action::AddFreeze(add.clone()));
    let node = Arc::clone(&state);
    let reply = move |outcome| match outcome {
        Outcome::Done => Ok(json(&added(&node, add))),
        other => Err(other),
    };
    let record = Record::new(sender, who.actor(), &action);
    let decided = record.decide(&state, action, reply).await;
    decided.map_err(|problem| soften(name_existing(&state, &id, problem)))
}

/// Refuses a tenant that no licence has. Its freeze would succeed, and stop nothing.
async fn check_tenant<B: Backend>(state: &AppState<B>, tenant: &TenantId) -> Result<(), Problem> {
    let is_known = |table: &LockTable| {
        let licences = table.licences(None, LICENCES_MAX, 0);
        licences.iter().any(|licence| licence.tenant == *tenant)
    };
    if respond::read_table(state, Consistency::Linearizable, is_known).await? {
        return Ok(());
    }
    Err(Problem::invalid(format!(
        "no licence has the tenant {:?}, so nothing was frozen; hint: `GET /admin/licences` lists the tenants",
        tenant.as_str()
    )))
}

/// Returns the subject of the caller's token, or else the name of its API key or admin token.
fn default_owner(who: &Principal) -> Option<Owner> {
    let own = match who {
        Principal::Key(admitted) => admitted.default_owner().or_else(|| {
            let name = admitted.caller.terms.as_ref()?.name.as_ref()?;
            Owner::new(name.as_str()).ok()
        }),
        Principal::Operator(_) => None,
    };
    own.or_else(|| Owner::new(&who.actor().name()).ok())
}

/// Returns the freeze of exactly this target. A node has applied every entry that it answers for.
fn find<B: Backend>(state: &AppState<B>, id: &FreezeId) -> Option<FreezeView> {
    state.find_local(|table| {
        let mut freezes = table.freezes(&id.tenant);
        freezes.find(|freeze| freeze.target == id.target)
    })
}

/// Describes the freeze that `add` has set, even if a later entry has already changed it.
fn added<B: Backend>(state: &AppState<B>, add: AddFreeze) -> Freeze {
    let current = find(state, &add.id).filter(|_| add.replaces);
    freeze_info(&FreezeView {
        target: add.id.target,
        owner: add.owner,
        reason: add.reason,
        age_ms: current.map_or(0, |freeze| freeze.age_ms),
        expires_in_ms: add.duration_ms,
    })
}

/// Adds the target's freeze to an `already_frozen` error.
fn name_existing<B: Backend>(state: &AppState<B>, id: &FreezeId, problem: Problem) -> Problem {
    if problem.code() != Code::AlreadyFrozen {
        return problem;
    }
    let Some(freeze) = find(state, id).as_ref().map(freeze_info) else {
        return problem;
    };
    let text = freeze_text(&freeze, state.wall_ms());
    let detail = format!("{text}; hint: set `replace` to change this freeze");
    problem.explain(detail).freeze(freeze)
}

/// List the freezes
///
/// Returns all freezes of the tenant, or those that cover `key` or any key with `prefix`. Requires
/// an API key with the `read` or the `freeze` permission, or the admin token. An API key with a
/// prefix sees only the freezes that cover a key under that prefix.
#[cfg_attr(test, utoipa::path(
    get, path = "/v1/freezes", operation_id = "listFreezes", tag = "lock-admin",
    params(param::FreezeFilter, param::Consistency),
    responses((status = 200, description = "The freezes",
        body = ref("#/components/schemas/FreezeList"))),
    extensions(("x-errors" = json!("InvalidRequest"))),
))]
pub(crate) async fn list<B: Backend>(
    TargetTenant(who, tenant): TargetTenant,
    State(state): State<Arc<AppState<B>>>,
    Query(query): Query<FreezesQuery>,
) -> Result<Response<Body>, Problem> {
    if query.key.is_some() && query.prefix.is_some() {
        return Err(Problem::invalid("`key` cannot be combined with `prefix`"));
    }
    let is_prefix = query.key.is_none();
    let mut text = match &query.key {
        Some(key) => key.as_str(),
        None => query.prefix.as_deref().unwrap_or_default(),
    };
    if let Principal::Key(admitted) = &who {
        let own = prefix_of(&admitted.caller);
        if is_prefix && own.starts_with(text) {
            text = own;
        }
        let permission = if who.may_freeze(&state) {
            Permission::Freeze
        } else {
            Permission::Read
        };
        check_terms(&admitted.caller, permission, text)?;
    }
    let payer = who.key().map(|_| &tenant);
    let permit = state.list_responses.take(payer)?;
    let read = |table: &LockTable| {
        let checked = who.key().map_or(Ok(()), |key| table.check_key(key));
        checked.map(|()| table.freezes(&tenant).collect::<Vec<_>>())
    };
    let all = respond::read_table(&state, query.consistency, read).await??;
    let encode = || {
        let freezes = covering(&all, text, is_prefix);
        json_bytes(&FreezeList { freezes })
    };
    let bytes = state.time_budget.run(payer, encode).await;
    Ok(ok(Body::from(permit.hold(bytes))))
}

/// Returns the freezes that cover the key `text`, or any key with the prefix `text`.
fn covering(all: &[FreezeView], text: &str, is_prefix: bool) -> Vec<Freeze> {
    let covers =
        |target: &FreezeTarget| target.covers(text) || (is_prefix && target.overlaps(text));
    let found = all.iter().filter(|freeze| covers(&freeze.target));
    found.map(freeze_info).collect()
}

/// Remove a freeze
///
/// Ends the freeze of exactly this target, which is one of `key`, `prefix` and `all`. The queues of
/// its keys continue in order, unless another freeze covers them. A repeated request can end a
/// newer freeze of the same target. Requires an API key with the `freeze` permission, or the admin
/// token.
#[cfg_attr(test, utoipa::path(
    delete, path = "/v1/freezes", operation_id = "removeFreeze", tag = "lock-admin",
    params(param::FreezeTarget),
    responses((status = 200, description = "The freeze is removed",
        body = ref("#/components/schemas/RemoveFreezeResponse"))),
    extensions(("x-errors" = json!("InvalidRequest FreezeNotFound NotReady OutcomeUnknown"))),
))]
pub(crate) async fn remove<B: Backend>(
    TargetTenant(who, tenant): TargetTenant,
    State(state): State<Arc<AppState<B>>>,
    sender: Sender,
    Query(query): Query<TargetQuery>,
) -> Result<Response<Body>, Problem> {
    let target = query.target()?;
    who.may(&state, Permission::Freeze, target.text())?;
    let id = FreezeId { tenant, target };
    let action = Action::RemoveFreeze(RemoveFreeze {
        caller: who.key(),
        id: id.clone(),
    });
    let (node, removed) = (Arc::clone(&state), id.clone());
    let reply = move |outcome| match outcome {
        Outcome::Done => Ok(json(&FreezeRemoved {
            remaining: remaining(&node, &removed),
        })),
        other => Err(other),
    };
    let record = Record::new(sender, who.actor(), &action);
    match record.decide(&state, action, reply).await {
        Err(problem) if problem.code() == Code::FreezeNotFound => {
            Err(name_others(&state, &id, problem))
        }
        decided => decided,
    }
}

fn remaining<B: Backend>(state: &AppState<B>, id: &FreezeId) -> Vec<Freeze> {
    let all = state.find_local(|table| Some(table.freezes(&id.tenant).collect::<Vec<_>>()));
    let target = &id.target;
    covering(&all.unwrap_or_default(), target.text(), target.is_prefix())
}

/// Adds the freezes that the caller may have meant to a `freeze_not_found` error.
fn name_others<B: Backend>(state: &AppState<B>, id: &FreezeId, mut problem: Problem) -> Problem {
    let remaining = remaining(state, id);
    if let Some(other) = remaining.first() {
        let text = freeze_text(other, state.wall_ms());
        let detail = format!("{}, but {text}", problem.detail());
        problem = problem.explain(detail);
    }
    problem.facts(Facts {
        remaining: Some(remaining),
        ..Facts::default()
    })
}
