//! `/v1/freezes` and `/admin/freezes`.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use evermind_lock::command::Action;
use evermind_lock::freeze::{FreezeKey, FreezeTarget, FreezeView, RemoveFreeze};
use evermind_lock::key_terms::Permission;
use evermind_lock::limits::LICENCES_MAX;
use evermind_lock::names::TenantId;
use evermind_lock::outcome::Outcome;
use evermind_lock::table::LockTable;
use evermind_protocol::{
    ChangeFreezeRequest, Freeze, FreezeList, FreezeRemoved, FreezeRequest, FreezesPage,
    TenantFreezes,
};
use evermind_raft::api::Consistency;
use http::{Request, Response};

use super::audit::{Record, Sender};
use crate::backend::Backend;
use crate::contract::decode;
use crate::contract::encode::{json, json_bytes, ok};
use crate::contract::freezes::{freeze_change, freeze_info, new_freeze};
use crate::contract::problem::Problem;
use crate::contract::query::{AllFreezesQuery, FreezesQuery, PAGE_MAX};
use crate::request::auth::{check_terms, prefix_of};
use crate::request::extract::{FreezePath, Operator, Principal, Query, TargetTenant};
#[cfg(test)]
use crate::request::parameters as param;
use crate::request::state::AppState;
use crate::request::{body, respond};

/// Freeze a key or a prefix
///
/// While a freeze covers a key, that key gets no new grant. Holders keep their locks, and waiters
/// keep their positions. A target can have several freezes. A request with an `id` is safe to
/// repeat. Requires the admin token under `/admin`, and otherwise an API key with the `freeze`
/// permission. Under `/admin`, the identity must be that of a licence.
#[cfg_attr(test, utoipa::path(
    post, path = "/v1/freezes", operation_id = "addFreeze", tag = "lock-admin",
    request_body(content = ref("#/components/schemas/FreezeRequest")),
    responses((status = 200, description = "The target is frozen",
        body = ref("#/components/schemas/Freeze"))),
    extensions(("x-errors" = json!("FreezeConflict FreezeIdInUse FreezeEnded
        LimitReached NotReady OutcomeUnknown"))),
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
    let add = new_freeze(&request, who.key(), tenant, Some(who.name())).map_err(soften)?;
    who.may(&state, Permission::Freeze, add.target.text())
        .map_err(soften)?;
    if who.key().is_none() {
        let checked = check_tenant(&state, &add.key.tenant).await;
        checked.map_err(soften)?;
    }
    let action = Action::AddFreeze(add);
    let record = Record::new(sender, who.actor(), &action);
    record.decide(&state, action, frozen).await.map_err(soften)
}

fn frozen(outcome: Outcome) -> Result<Response<Body>, Outcome> {
    match outcome {
        Outcome::Frozen(view) => Ok(json(&freeze_info(&view))),
        other => Err(other),
    }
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

/// List the freezes
///
/// Returns all freezes of the tenant, or those that cover `key` or any key with `prefix`. Requires
/// the admin token under `/admin`, and otherwise an API key with the `read` or the `freeze`
/// permission. An API key with a prefix sees only the freezes that cover a key under that prefix.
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
    if let Principal::Key(auth) = &who {
        let own = prefix_of(&auth.caller);
        if is_prefix && own.starts_with(text) {
            text = own;
        }
        let permission = if who.may_freeze(&state) {
            Permission::Freeze
        } else {
            Permission::Read
        };
        check_terms(&auth.caller, permission, text)?;
    }
    let payer = who.payer();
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

/// List the freezes of every tenant
///
/// A page ends with the tenant that brings it to 1,000 freezes.
#[cfg_attr(test, utoipa::path(
    get, path = "/admin/freezes", operation_id = "listFreezesOfAllTenants",
    params(param::TenantCursor, param::Consistency),
    responses((status = 200, description = "A page of freezes",
        body = ref("#/components/schemas/FreezesPage"))),
    extensions(("x-errors" = json!("InvalidRequest"))),
))]
pub(crate) async fn list_all<B: Backend>(
    _: Operator,
    State(state): State<Arc<AppState<B>>>,
    Query(query): Query<AllFreezesQuery>,
) -> Result<Response<Body>, Problem> {
    let permit = state.list_responses.take(None)?;
    let read = |table: &LockTable| {
        let (mut found, mut count, mut last) = (Vec::new(), 0, query.after.as_ref());
        while let Some(tenant) = table.next_tenant_with_freezes(last) {
            if count >= PAGE_MAX {
                return (found, last.map(TenantId::to_string));
            }
            let freezes: Vec<_> = table.freezes(tenant).collect();
            count += freezes.len().max(1);
            found.extend((!freezes.is_empty()).then(|| (tenant.clone(), freezes)));
            last = Some(tenant);
        }
        (found, None)
    };
    let (found, cursor) = respond::read_table(&state, query.consistency, read).await?;
    let encode = || {
        let tenants = found.iter().map(|(tenant, freezes)| TenantFreezes {
            identity: tenant.to_string(),
            freezes: freezes.iter().map(freeze_info).collect(),
        });
        let tenants = tenants.collect();
        json_bytes(&FreezesPage { tenants, cursor })
    };
    let bytes = state.time_budget.run(None, encode).await;
    Ok(ok(Body::from(permit.hold(bytes))))
}

/// Returns the freezes that cover the key `text`, or any key with the prefix `text`.
fn covering(all: &[FreezeView], text: &str, is_prefix: bool) -> Vec<Freeze> {
    let covers =
        |target: &FreezeTarget| target.covers(text) || (is_prefix && target.overlaps(text));
    let found = all.iter().filter(|freeze| covers(&freeze.target));
    found.map(freeze_info).collect()
}

/// Change a freeze
///
/// Changes the reason, the owner or the end of a freeze. Its target never changes, and no grant can
/// happen in between. Requires the admin token under `/admin`, and otherwise an API key with the
/// `freeze` permission whose prefix covers the target.
#[cfg_attr(test, utoipa::path(
    patch, path = "/v1/freezes/{id}", operation_id = "changeFreeze", tag = "lock-admin",
    params(param::FreezeId),
    request_body(content = ref("#/components/schemas/ChangeFreezeRequest")),
    responses((status = 200, description = "The freeze is changed",
        body = ref("#/components/schemas/Freeze"))),
    extensions(("x-errors" = json!("FreezeNotFound FreezeEnded NotReady OutcomeUnknown"))),
))]
pub(crate) async fn change<B: Backend>(
    TargetTenant(who, tenant): TargetTenant,
    State(state): State<Arc<AppState<B>>>,
    sender: Sender,
    FreezePath(id): FreezePath,
    request: Request<Body>,
) -> Result<Response<Body>, Problem> {
    let bytes = body::take(request, state.limits.body_timeout).await?;
    let request: ChangeFreezeRequest = decode::body(&bytes)?;
    let soften = |problem: Problem| problem.soften(request.soft_fail);
    let key = FreezeKey { tenant, id };
    let target = state.find_local(|table| table.freeze_target(&key));
    let action = Action::ChangeFreeze(freeze_change(&request, who.key(), key).map_err(soften)?);
    who.may(&state, Permission::Freeze, who.prefix())
        .map_err(soften)?;
    let record = Record::new(sender, who.actor(), &action).with_target(target.as_ref());
    record.decide(&state, action, frozen).await.map_err(soften)
}

/// Remove a freeze
///
/// Ends the freeze with this id. The queues of its keys continue in order, unless another freeze
/// covers them. The request also succeeds for one hour after the end of the freeze, so it is safe
/// to repeat. Requires the admin token under `/admin`, and otherwise an API key with the `freeze`
/// permission whose prefix covers the target.
#[cfg_attr(test, utoipa::path(
    delete, path = "/v1/freezes/{id}", operation_id = "removeFreeze", tag = "lock-admin",
    params(param::FreezeId),
    responses((status = 200, description = "The freeze has ended",
        body = ref("#/components/schemas/RemoveFreezeResponse"))),
    extensions(("x-errors" = json!("InvalidRequest FreezeNotFound NotReady OutcomeUnknown"))),
))]
pub(crate) async fn remove<B: Backend>(
    TargetTenant(who, tenant): TargetTenant,
    State(state): State<Arc<AppState<B>>>,
    sender: Sender,
    FreezePath(id): FreezePath,
) -> Result<Response<Body>, Problem> {
    who.may(&state, Permission::Freeze, who.prefix())?;
    let key = FreezeKey {
        tenant: tenant.clone(),
        id,
    };
    let target = state.find_local(|table| table.freeze_target(&key));
    let action = Action::RemoveFreeze(RemoveFreeze {
        caller: who.key(),
        key,
    });
    let node = Arc::clone(&state);
    let reply = move |outcome| match outcome {
        Outcome::Unfrozen(target) => Ok(json(&FreezeRemoved {
            remaining: remaining(&node, &tenant, &target),
        })),
        other => Err(other),
    };
    let record = Record::new(sender, who.actor(), &action).with_target(target.as_ref());
    record.decide(&state, action, reply).await
}

fn remaining<B: Backend>(
    state: &AppState<B>,
    tenant: &TenantId,
    target: &FreezeTarget,
) -> Vec<Freeze> {
    let all = state.find_local(|table| Some(table.freezes(tenant).collect::<Vec<_>>()));
    covering(&all.unwrap_or_default(), target.text(), target.is_prefix())
}
