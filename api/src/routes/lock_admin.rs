//! Lock administration: list or evict waiters, force a release, change a semaphore's limit.

use std::sync::Arc;

use axum::body::{Body, HttpBody as _};
use axum::extract::State;
use bytes::Bytes;
use evermind_lock::command::{Action, EvictWaiter, ForceRelease, SetLimit};
use evermind_lock::key_terms::Permission;
use evermind_lock::limits::PERMITS_MAX;
use evermind_lock::names::{Owner, Resource};
use evermind_lock::outcome::Outcome;
use evermind_lock::table::LockTable;
use evermind_protocol::{ForceReleased, LimitRequest, LockInfo, SemaphoreLimit};
use http::header::CONTENT_TYPE;
use http::{Request, Response};

use super::audit::{Record, Sender};
use super::read::{held_lock, page};
use crate::backend::Backend;
use crate::contract::decode;
use crate::contract::encode::{json, json_bytes, ok};
use crate::contract::lock_replies::{lock_info, waiters_page};
use crate::contract::problem::Problem;
use crate::contract::query::{ForceQuery, LocksQuery, WaitersQuery};
use crate::request::auth::check_terms;
use crate::request::extract::{Operator, Principal, Query, TargetLock, TenantPath, TicketPath};
#[cfg(test)]
use crate::request::parameters as param;
use crate::request::state::AppState;
use crate::request::{body, respond};

/// List the held locks of any tenant, or read one lock
///
/// Returns the same response as `/v1/locks`, but requires the admin token.
#[cfg_attr(test, utoipa::path(
    get, path = "/admin/locks/{identity}", operation_id = "listLocksAsOperator",
    params(param::Tenant, param::KeyFilter, param::Prefix, param::LockSearch, param::Page,
        param::Consistency),
    responses((status = 200, description = "A page of locks, or one lock if `key` is set",
        body = ref("#/components/schemas/LocksPageOrLock"))),
    extensions(("x-errors" = json!("InvalidRequest LockNotFound"))),
))]
pub(crate) async fn locks<B: Backend>(
    _: Operator,
    TenantPath(tenant): TenantPath,
    State(state): State<Arc<AppState<B>>>,
    Query(query): Query<LocksQuery>,
) -> Result<Response<Body>, Problem> {
    match query {
        LocksQuery::One(key, consistency) => {
            let resource = Resource { tenant, key };
            let wall_ms = state.wall_ms();
            let read = |table: &LockTable| held_lock(table, &resource, wall_ms);
            let (view, freeze) = respond::read_table(&state, consistency, read).await??;
            let lock = lock_info(&view, "");
            Ok(json(&LockInfo { freeze, ..lock }))
        }
        LocksQuery::Page(query) => page(&state, None, &tenant, query).await,
    }
}

/// List the waiters of a lock
///
/// Returns the waiters in queue order, without their uuids.
#[cfg_attr(test, utoipa::path(
    get, path = "/v1/waiters", operation_id = "listWaiters", tag = "lock-admin",
    params(param::KeyQuery, param::Page, param::Consistency),
    responses((status = 200, description = "A page of waiters",
        body = ref("#/components/schemas/WaitersPage"))),
    extensions(("x-errors" = json!("InvalidRequest"))),
))]
pub(crate) async fn waiters<B: Backend>(
    TargetLock(who, resource): TargetLock,
    State(state): State<Arc<AppState<B>>>,
    Query(query): Query<WaitersQuery>,
) -> Result<Response<Body>, Problem> {
    if let Principal::Key(auth) = &who {
        check_terms(&auth.caller, Permission::Read, resource.key.as_str())?;
    }
    let payer = who.payer();
    let permit = state.list_responses.take(payer)?;
    let WaitersQuery {
        after,
        limit,
        consistency,
        ..
    } = query;
    let read = |table: &LockTable| {
        let checked = who.key().map_or(Ok(()), |key| table.check_key(key));
        checked.map(|()| table.waiters(&resource, after, limit))
    };
    let page = respond::read_table(&state, consistency, read).await??;
    let encode = || json_bytes(&waiters_page(&page, who.prefix()));
    let bytes = state.time_budget.run(payer, encode).await;
    Ok(ok(Body::from(permit.hold(bytes))))
}

/// Force the release of a lock
///
/// Releases the grant with this fencing token, never a later grant, so the request is safe to
/// repeat. The former holder only finds out at its next extend or release, which returns 409
/// `force_released` with the reason, or at its session's next keep-alive. So the lock stays closed
/// until the grant's lease and `lockDelay` would have ended, unless `immediate` is set. A lock that
/// would stay closed for more than 24 h needs `immediate`. Requires the admin token under `/admin`,
/// and otherwise an API key with the `force` permission.
#[cfg_attr(test, utoipa::path(
    delete, path = "/v1/locks", operation_id = "forceReleaseLock", tag = "lock-admin",
    params(param::KeyQuery, param::ForceRelease, param::Immediate),
    responses((status = 200, description = "The grant has ended",
        body = ref("#/components/schemas/ForceReleaseResponse"))),
    extensions(("x-errors" = json!("InvalidRequest LockNotFound TokenMismatch ClusterConflict
        NotReady OutcomeUnknown"))),
))]
pub(crate) async fn release<B: Backend>(
    TargetLock(who, resource): TargetLock,
    State(state): State<Arc<AppState<B>>>,
    sender: Sender,
    Query(query): Query<ForceQuery>,
    request: Request<Body>,
) -> Result<Response<Body>, Problem> {
    who.may_force(&state, resource.key.as_str())?;
    let bytes = if request.body().is_end_stream() || !request.headers().contains_key(CONTENT_TYPE) {
        Bytes::new()
    } else {
        body::take(request, state.limits.body_timeout).await?
    };
    let fencing_token = query.fencing_token;
    let is_immediate = query.immediate;
    let reason = query.reason(&bytes)?;
    let action = Action::ForceRelease(ForceRelease {
        caller: who.key(),
        resource,
        fencing_token,
        reason,
        is_immediate,
    });
    let reply = move |outcome| match outcome {
        Outcome::ForceReleased { owner, closed_ms } => Ok(json(&ForceReleased {
            released: true,
            fencing_token,
            owner: owner.as_ref().map(Owner::to_string),
            closed_for_ms: closed_ms,
        })),
        other => Err(other),
    };
    let record = Record::new(sender, who.actor(), &action);
    let action = action.by(who.name(), state.cluster_version());
    record.decide(&state, action, reply).await
}

/// Change the limit of a semaphore
///
/// Raising the limit grants waiting requests immediately. After lowering it, holders keep their
/// permits, nothing is granted until enough permits are released, and waiters that need more
/// permits than the limit fail with 409 `limit_mismatch`. The new limit overrides the `limit` field
/// of acquires until the semaphore has been unused for 24 h. The request is safe to repeat.
/// Requires the admin token under `/admin`, and otherwise an API key with the `force` permission.
#[cfg_attr(test, utoipa::path(
    patch, path = "/v1/locks", operation_id = "setLimit", tag = "lock-admin",
    params(param::KeyQuery), request_body(content = ref("#/components/schemas/LimitRequest")),
    responses((status = 200, description = "The limit is changed",
        body = ref("#/components/schemas/LimitResponse"))),
    extensions(("x-errors" = json!("KindMismatch LimitReached ClusterConflict NotReady
        OutcomeUnknown"))),
))]
pub(crate) async fn set_limit<B: Backend>(
    TargetLock(who, resource): TargetLock,
    State(state): State<Arc<AppState<B>>>,
    sender: Sender,
    request: Request<Body>,
) -> Result<Response<Body>, Problem> {
    who.may_force(&state, resource.key.as_str())?;
    let bytes = body::take(request, state.limits.body_timeout).await?;
    let LimitRequest { limit, soft_fail } = decode::body(&bytes)?;
    decode::in_range("limit", limit, 1..=PERMITS_MAX)
        .map_err(|problem| problem.soften(soft_fail))?;
    let key = resource.key.to_string();
    let action = Action::SetLimit(SetLimit {
        caller: who.key(),
        resource,
        limit,
    });
    let reply = move |outcome| match outcome {
        Outcome::LimitSet { permits } => Ok(json(&SemaphoreLimit {
            key,
            limit,
            permits_in_use: permits,
        })),
        other => Err(other),
    };
    let record = Record::new(sender, who.actor(), &action);
    let changed = record.decide(&state, action, reply).await;
    changed.map_err(|problem| problem.soften(soft_fail))
}

/// Remove a waiter from the queue
///
/// The waiter's acquire returns 423 `evicted`. Requires the admin token under `/admin`, and
/// otherwise an API key with the `force` permission.
#[cfg_attr(test, utoipa::path(
    delete, path = "/v1/waiters/{ticket}", operation_id = "evictWaiter",
    tag = "lock-admin", params(param::KeyQuery, param::Ticket),
    responses((status = 204, description = "The waiter is removed")),
    extensions(("x-errors" = json!("InvalidRequest WaiterNotFound ClusterConflict NotReady
        OutcomeUnknown"))),
))]
pub(crate) async fn evict<B: Backend>(
    TargetLock(who, resource): TargetLock,
    State(state): State<Arc<AppState<B>>>,
    sender: Sender,
    TicketPath(ticket): TicketPath,
) -> Result<Response<Body>, Problem> {
    who.may_force(&state, resource.key.as_str())?;
    let action = Action::EvictWaiter(EvictWaiter {
        caller: who.key(),
        resource,
        ticket,
    });
    let record = Record::new(sender, who.actor(), &action);
    record.decide(&state, action, respond::done).await
}
