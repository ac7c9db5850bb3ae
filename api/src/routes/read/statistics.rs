//! `GET /v1/optimize`, `/v1/stats/keys` and `/v1/stats/arrivals`, and their admin routes.

use std::sync::Arc;
use std::time::Instant;

use axum::body::Body;
use axum::extract::State;
use evermind_advice::LockSummary;
use evermind_advice::advice::Goal;
use evermind_advice::retry_costs::CostReport;
use evermind_lock::command::LicenceId;
use evermind_lock::key_terms::Permission;
use evermind_lock::names::{Resource, TenantId};
use http::Response;

use crate::backend::Backend;
use crate::contract::encode::{json_bytes, ok};
use crate::contract::lock_statistics::{
    ArrivalsQuery, OptimizeQuery, StatisticsQuery, advised_statistics, arrivals_reply,
    retry_costs_reply, top_statistics,
};
use crate::contract::problem::Problem;
use crate::request::auth::check_terms;
use crate::request::extract::{Operator, Query, Reader, TenantPath};
#[cfg(test)]
use crate::request::parameters as param;
use crate::request::state::AppState;

/// The number of lock summaries that are computed without yielding. Each takes a few microseconds.
const SUMMARIES_AT_ONCE: usize = 32;

/// Read usage statistics of the busiest locks
///
/// Covers the whole cluster for up to the last 30 minutes, and includes advice on each lock's
/// settings. Only the 1,024 most used locks of the cluster are tracked.
#[cfg_attr(test, utoipa::path(
    get, path = "/v1/stats/keys", operation_id = "getLockStatistics", tag = "reads",
    params(param::Prefix, param::SortOrder, param::Limit),
    responses((status = 200, description = "The statistics of each lock",
        body = ref("#/components/schemas/LockStatistics"))),
    extensions(("x-errors" = json!("InvalidRequest"))),
))]
pub(crate) async fn keys<B: Backend>(
    Reader(auth): Reader,
    State(state): State<Arc<AppState<B>>>,
    Query(query): Query<StatisticsQuery>,
) -> Result<Response<Body>, Problem> {
    let tenant = &auth.caller.tenant;
    check_terms(&auth.caller, Permission::Read, &query.prefix)?;
    top_keys(&state, tenant, Some(auth.caller.licence), query).await
}

/// Read usage statistics of the busiest locks of any tenant
///
/// Returns the same response as `/v1/stats/keys`, but requires the admin token.
#[cfg_attr(test, utoipa::path(
    get, path = "/admin/stats/{identity}", operation_id = "getLockStatisticsAsOperator",
    params(param::Tenant, param::Prefix, param::SortOrder, param::Limit),
    responses((status = 200, description = "The statistics of each lock",
        body = ref("#/components/schemas/LockStatistics"))),
    extensions(("x-errors" = json!("InvalidRequest"))),
))]
pub(crate) async fn keys_of_any<B: Backend>(
    _: Operator,
    TenantPath(tenant): TenantPath,
    State(state): State<Arc<AppState<B>>>,
    Query(query): Query<StatisticsQuery>,
) -> Result<Response<Body>, Problem> {
    top_keys(&state, &tenant, None, query).await
}

/// `payer` is the licence whose limits the read counts towards, or `None` for the operator.
async fn top_keys<B: Backend>(
    state: &AppState<B>,
    tenant: &TenantId,
    payer: Option<LicenceId>,
    query: StatisticsQuery,
) -> Result<Response<Body>, Problem> {
    let permit = state.list_responses.take(payer)?;
    let (since_ms, mut locks) = summaries(state, tenant, payer, &query.prefix).await;
    let encode = || json_bytes(&top_statistics(since_ms, &mut locks, &query));
    let bytes = state.time_budget.run(payer, encode).await;
    Ok(ok(Body::from(permit.hold(bytes))))
}

/// Get advice on lock settings
///
/// The response has two parts. `settings` covers the waiting acquires that this node has served, or
/// with `allNodes=true` those of all nodes. It suggests retry settings that wait equally long but use
/// less quota. `locks` covers the whole cluster, and lists the locks whose lease, maximum wait or key
/// should change.
#[cfg_attr(test, utoipa::path(
    get, path = "/v1/optimize", operation_id = "getRetryCosts", tag = "reads",
    params(param::Prefix, param::AdviceGoal, param::AllNodes),
    responses((status = 200, description = "The costs and the advice",
        body = ref("#/components/schemas/RetryCosts"))),
    extensions(("x-errors" = json!("InvalidRequest"))),
))]
pub(crate) async fn optimize<B: Backend>(
    Reader(auth): Reader,
    State(state): State<Arc<AppState<B>>>,
    Query(query): Query<OptimizeQuery>,
) -> Result<Response<Body>, Problem> {
    let tenant = &auth.caller.tenant;
    check_terms(&auth.caller, Permission::Read, &query.prefix)?;
    advice(&state, tenant, Some(auth.caller.licence), query).await
}

/// Get advice on the lock settings of any tenant
///
/// Returns the same response as `/v1/optimize`, but requires the admin token.
#[cfg_attr(test, utoipa::path(
    get, path = "/admin/optimize/{identity}", operation_id = "getRetryCostsAsOperator",
    params(param::Tenant, param::Prefix, param::AdviceGoal, param::AllNodes),
    responses((status = 200, description = "The costs and the advice",
        body = ref("#/components/schemas/RetryCosts"))),
    extensions(("x-errors" = json!("InvalidRequest"))),
))]
pub(crate) async fn optimize_any<B: Backend>(
    _: Operator,
    TenantPath(tenant): TenantPath,
    State(state): State<Arc<AppState<B>>>,
    Query(query): Query<OptimizeQuery>,
) -> Result<Response<Body>, Problem> {
    advice(&state, &tenant, None, query).await
}

async fn advice<B: Backend>(
    state: &AppState<B>,
    tenant: &TenantId,
    payer: Option<LicenceId>,
    query: OptimizeQuery,
) -> Result<Response<Body>, Problem> {
    let (prefix, goal) = (query.prefix.as_str(), query.goal);
    let permit = state.list_responses.take(payer)?;
    let (since_ms, locks) = summaries(state, tenant, payer, prefix).await;
    let backend = &state.backend;
    let reports = if query.has_all_nodes {
        backend.retry_costs_of_members(payer, tenant, prefix).await
    } else {
        let own = backend.retry_costs().of(tenant, prefix, Instant::now());
        vec![Some(own)]
    };
    let encode = || {
        let mut sum = CostReport::default();
        for report in reports.iter().flatten() {
            sum.merge(report);
        }
        if goal.is_some_and(|goal| goal != Goal::Cost) {
            sum.costs.clear();
        }
        let complete = query
            .has_all_nodes
            .then(|| reports.iter().all(Option::is_some));
        let locks = advised_statistics(since_ms, &locks, goal);
        json_bytes(&retry_costs_reply(&sum, complete, locks))
    };
    let bytes = state.time_budget.run(payer, encode).await;
    Ok(ok(Body::from(permit.hold(bytes))))
}

/// Returns the period that the statistics cover, in ms, and the summaries of the locks whose keys
/// start with `prefix`.
async fn summaries<B: Backend>(
    state: &AppState<B>,
    tenant: &TenantId,
    payer: Option<LicenceId>,
    prefix: &str,
) -> (u64, Vec<LockSummary>) {
    let statistics = &state.events.statistics;
    let now_ms = state.cluster_ms();
    let (since_ms, count) = statistics.reach(now_ms);
    let mut locks = Vec::new();
    for first in (0..count).step_by(SUMMARIES_AT_ONCE) {
        let places = first..count.min(first + SUMMARIES_AT_ONCE);
        let found = places.filter_map(|place| statistics.summary(place, tenant, prefix, now_ms));
        state.time_budget.run(payer, || locks.extend(found)).await;
    }
    (since_ms, locks)
}

/// Read the most recent acquires of a lock
///
/// Returns a trace that can be replayed with different settings. Traces are kept for the 64 most
/// contended locks.
#[cfg_attr(test, utoipa::path(
    get, path = "/v1/stats/arrivals", operation_id = "getArrivals", tag = "reads",
    params(param::KeyQuery),
    responses((status = 200, description = "The acquires",
        body = ref("#/components/schemas/Arrivals"))),
    extensions(("x-errors" = json!("InvalidRequest"))),
))]
pub(crate) async fn arrivals<B: Backend>(
    Reader(auth): Reader,
    State(state): State<Arc<AppState<B>>>,
    Query(ArrivalsQuery { key }): Query<ArrivalsQuery>,
) -> Result<Response<Body>, Problem> {
    check_terms(&auth.caller, Permission::Read, key.as_str())?;
    let tenant = auth.caller.tenant.clone();
    let payer = Some(auth.caller.licence);
    let permit = state.list_responses.take(payer)?;
    let resource = Resource { tenant, key };
    let encode = || {
        json_bytes(&arrivals_reply(
            &state.events.statistics.arrivals(&resource),
        ))
    };
    let bytes = state.time_budget.run(payer, encode).await;
    Ok(ok(Body::from(permit.hold(bytes))))
}
