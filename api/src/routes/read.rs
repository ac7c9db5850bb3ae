//! `GET /v1/locks`, `/v1/locks/{key}`, `/v1/cluster`, `/livez`, `/readyz`.

pub(crate) mod deadlocks;
pub(crate) mod statistics;

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use evermind_lock::key_terms::Permission;
use evermind_lock::licence::FoundKey;
use evermind_lock::mutant;
use evermind_lock::names::{Key, Resource, TenantId};
use evermind_lock::table::LockTable;
use evermind_lock::view::{LockView, PageSize};
use evermind_protocol::{Code, Freeze, Liveness, LockInfo, Readiness};
use evermind_raft::api::Consistency;
use http::Response;

use crate::backend::{Backend, Condition};
use crate::contract::cluster::{StatusQuery, add_probes, cluster_info};
use crate::contract::encode::{json, json_bytes, ok};
use crate::contract::freezes::{also_frozen, freeze_info};
use crate::contract::lock_replies::{lock_info, locks_page};
use crate::contract::problem::Problem;
use crate::contract::query::{ConsistencyQuery, LocksPageQuery, LocksQuery};
use crate::contract::unavailable::reserved;
use crate::request::auth::{check_key, check_terms, prefix_of};
use crate::request::extract::{LockPath, Query, Reader};
#[cfg(test)]
use crate::request::parameters as param;
use crate::request::respond;
use crate::request::state::AppState;

/// A lock with at most this many holders is cheap to read, so reading it is not charged to the time
/// budget that throttles large reads, such as listings.
const FEW_HOLDERS: usize = 8;
/// A larger response with one lock counts as a page of a listing until it is written.
const SMALL_BYTES_MAX: usize = 16 * 1024;

/// Read one lock
///
/// Write a `/` in the key as `%2F`. The response never contains the holder's uuid, because the uuid
/// authorises a release.
#[cfg_attr(test, utoipa::path(
    get, path = "/v1/locks/{key}", operation_id = "getLock", tag = "reads",
    params(param::KeyPath, param::Consistency),
    responses((status = 200, description = "The lock is held",
        body = ref("#/components/schemas/LockView"))),
    extensions(("x-errors" = json!("InvalidRequest LockNotFound"))),
))]
pub(crate) async fn lock<B: Backend>(
    Reader(auth): Reader,
    State(state): State<Arc<AppState<B>>>,
    LockPath(key): LockPath,
    Query(ConsistencyQuery { consistency }): Query<ConsistencyQuery>,
) -> Result<Response<Body>, Problem> {
    one(&state, &auth.caller, &key, consistency).await
}

async fn one<B: Backend>(
    state: &AppState<B>,
    caller: &FoundKey,
    key: &Key,
    consistency: Consistency,
) -> Result<Response<Body>, Problem> {
    check_terms(caller, Permission::Read, key.as_str())?;
    mutant!(LocalRead: let consistency = Consistency::Stale);
    let resource = Resource {
        tenant: caller.tenant.clone(),
        key: key.clone(),
    };
    let wall_ms = state.wall_ms();
    let read = |table: &LockTable| {
        table.check_key(caller.id)?;
        held_lock(table, &resource, wall_ms)
    };
    let (view, freeze) = respond::read_table(state, consistency, read).await??;
    let encode = || {
        let lock = lock_info(&view, prefix_of(caller));
        json_bytes(&LockInfo { freeze, ..lock })
    };
    let mut bytes = if view.grants.len() <= FEW_HOLDERS {
        encode()
    } else {
        state.time_budget.run(Some(caller.licence), encode).await
    };
    if bytes.len() > SMALL_BYTES_MAX {
        bytes = state.list_responses.take(caller.licence)?.hold(bytes);
    }
    Ok(ok(Body::from(bytes)))
}

/// Returns the lock `resource` and its freeze, if the lock is held. Otherwise fails with
/// `lock_not_found`, which names the freeze, and any multi-key request for which it is reserved.
pub(super) fn held_lock(
    table: &LockTable,
    resource: &Resource,
    wall_ms: u64,
) -> Result<(LockView, Option<Freeze>), Problem> {
    let freeze = table.freeze_of(resource).as_ref().map(freeze_info);
    if let Some(view) = table.lock(resource) {
        return Ok((view, freeze));
    }
    let detail = match freeze {
        Some(_) => "the lock has no holder",
        None => "the lock is free",
    };
    let mut problem = Problem::new(Code::LockNotFound, detail);
    if let Some(waiter) = table.reservation(resource) {
        problem = reserved(problem, &resource.key, waiter);
    }
    Err(match freeze {
        Some(freeze) => also_frozen(problem, freeze, wall_ms),
        None => problem,
    })
}

/// List the held locks, or read one lock
///
/// Without `key`, returns a page of locks, ordered by key. With `key`, returns the same response as
/// `/v1/locks/{key}`, and the parameters of a page are not allowed. The `key` parameter also
/// works for the keys `.` and `..`, and for keys with slashes if a proxy decodes `%2F`. The
/// response never contains the holder's uuid, because the uuid authorises a release.
#[cfg_attr(test, utoipa::path(
    get, path = "/v1/locks", operation_id = "listLocks", tag = "reads",
    params(param::KeyFilter, param::Prefix, param::LockSearch, param::Page, param::Consistency),
    responses((status = 200, description = "A page of locks, or one lock if `key` is set",
        body = ref("#/components/schemas/LocksPageOrLock"))),
    extensions(("x-errors" = json!("InvalidRequest LockNotFound"))),
))]
pub(crate) async fn locks<B: Backend>(
    Reader(auth): Reader,
    State(state): State<Arc<AppState<B>>>,
    Query(query): Query<LocksQuery>,
) -> Result<Response<Body>, Problem> {
    let caller = &auth.caller;
    match query {
        LocksQuery::One(key, consistency) => one(&state, caller, &key, consistency).await,
        LocksQuery::Page(query) => {
            check_terms(caller, Permission::Read, &query.filter.prefix)?;
            page(&state, Some(caller), &caller.tenant, query).await
        }
    }
}

/// Lists locks for the API key `caller`, or for an operator if it is `None`.
pub(super) async fn page<B: Backend>(
    state: &AppState<B>,
    caller: Option<&FoundKey>,
    tenant: &TenantId,
    query: LocksPageQuery,
) -> Result<Response<Body>, Problem> {
    let payer = caller.map(|caller| caller.licence);
    let permit = state.list_responses.take(payer)?;
    let read = state.backend.list(
        query.consistency,
        payer,
        tenant,
        query.filter,
        query.after.as_ref(),
        PageSize::listing(query.limit),
    );
    let (page, _) = respond::read(state.limits.answer_margin, read).await?;
    // Check the API key again after the listing, so that it never sees state after its deletion.
    caller.map_or(Ok(()), |caller| check_key(state, caller.id))?;
    let encode = || json_bytes(&locks_page(&page, caller.map_or("", prefix_of)));
    let bytes = state.time_budget.run(payer, encode).await;
    Ok(ok(Body::from(permit.hold(bytes))))
}

/// Read the cluster status
///
/// Returns this node's view of the cluster. It contacts other nodes only with `probe=true` or
/// `commit=true`.
#[cfg_attr(test, utoipa::path(
    get, path = "/v1/cluster", operation_id = "getCluster", tag = "reads", params(param::Probe),
    responses((status = 200, description = "The cluster status",
        body = ref("#/components/schemas/ClusterStatus"))),
    extensions(("x-errors" = json!("InvalidRequest"))),
))]
pub(crate) async fn cluster<B: Backend>(
    Reader(auth): Reader,
    State(state): State<Arc<AppState<B>>>,
    Query(query): Query<StatusQuery>,
) -> Response<Body> {
    cluster_status(&state, query, Some(auth.caller.tenant.to_string())).await
}

/// Returns the status for an API key of `tenant`, or for an operator if that is `None`.
pub(super) async fn cluster_status<B: Backend>(
    state: &Arc<AppState<B>>,
    query: StatusQuery,
    tenant: Option<String>,
) -> Response<Body> {
    const ISSUERS_LISTED_MAX: usize = 16;
    let mut committed = None;
    if query.commit {
        committed = Some(state.probes.commits(&state.backend).await);
    }
    let status = state.backend.status();
    let gauges = &state.gauges;
    let mut info = cluster_info(
        &status.cluster,
        &status.metrics,
        state.events.cluster_id,
        gauges.backups(),
        gauges.disk_free(),
    );
    info.committed = committed;
    info.refused_script_age_ms = state.http_metrics.refused_script_age_ms();
    let failing = state.tokens.failing_rules();
    info.failing_trust_rules = failing.len() as u64;
    // An issuer's URL can identify another tenant.
    if tenant.is_none() {
        let issuers: BTreeSet<_> = failing.iter().map(|rule| rule.issuer.to_string()).collect();
        info.failing_issuers = issuers.into_iter().take(ISSUERS_LISTED_MAX).collect();
    }
    info.identity = tenant;
    if query.probe {
        add_probes(&mut info, &state.probes.members(&state.backend).await);
    }
    json(&info)
}

/// Check that the process is alive
///
/// Does not check the cluster, because restarting a node does not restore a lost quorum.
#[cfg_attr(test, utoipa::path(
    get, path = "/livez", operation_id = "livez", tag = "health",
    responses((status = 200, description = "The process is alive",
        body = ref("#/components/schemas/Liveness"))),
))]
pub(crate) async fn livez() -> Response<Body> {
    json(&Liveness { alive: true })
}

/// Check that this node can serve requests
///
/// A node is ready if it has a leader, has applied every log entry that was committed when it
/// started, and votes, unless it is meant to be a learner. It is not ready while its disk is stalled,
/// while it lags, or while writes do not commit.
#[cfg_attr(test, utoipa::path(
    get, path = "/readyz", operation_id = "readyz", tag = "health",
    responses((status = 200, description = "The node is ready",
        body = ref("#/components/schemas/Readiness"))),
    extensions(("x-errors" = json!("NotReady"))),
))]
pub(crate) async fn readyz<B: Backend>(
    State(state): State<Arc<AppState<B>>>,
) -> Result<Response<Body>, Problem> {
    respond::check_ready(&state)?;
    if !state.backend.is(Condition::InRole) {
        let detail = "this node is not ready: it serves requests, but does not vote";
        return Err(Problem::new(Code::NotReady, detail));
    }
    Ok(json(&Readiness { ready: true }))
}
