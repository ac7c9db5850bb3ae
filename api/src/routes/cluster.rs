//! `/admin/cluster`: the operator creates the cluster, changes its members, and backs it up.

pub(crate) mod backup;
pub(crate) mod bootstrap;
mod checks;
pub(crate) mod names;

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use evermind_lock::cluster_version::CLUSTER_VERSION_MAX;
use evermind_lock::command::{Action, ChangeMember};
use evermind_lock::member::Role;
use evermind_protocol::{LeaderRequest, MemberRequest};
use http::{Request, Response};

use self::checks::{check_all_respond, check_majority_without, replacement_conflict};
use super::audit;
use super::audit::{Record, Sender};
use super::read::cluster_status;
use crate::backend::Backend;
use crate::contract::cluster::{StatusQuery, UpgradeQuery, check_node, member_role, wanted_role};
use crate::contract::decode;
use crate::contract::problem::Problem;
use crate::request::auth::Actor;
use crate::request::extract::{MemberPath, Operator, Query};
#[cfg(test)]
use crate::request::parameters as param;
use crate::request::state::AppState;
use crate::request::{body, respond};

/// Read the cluster status
///
/// Returns the same response as `/v1/cluster`, but requires the admin token.
#[cfg_attr(test, utoipa::path(
    get, path = "/admin/cluster", operation_id = "getClusterAsOperator", params(param::Probe),
    responses((status = 200, description = "The cluster status",
        body = ref("#/components/schemas/ClusterStatus"))),
    extensions(("x-errors" = json!("InvalidRequest"))),
))]
pub(crate) async fn show<B: Backend>(
    _: Operator,
    State(state): State<Arc<AppState<B>>>,
    Query(query): Query<StatusQuery>,
) -> Response<Body> {
    cluster_status(&state, query, None).await
}

/// Change the role of a member
///
/// The response only confirms that the requested role is recorded. The leader changes the voters
/// later, once new voters have caught up and a quorum is available. To track this, compare `wanted`
/// and `voter` in `/v1/cluster`. Without `force`, a voter is not removed or demoted if the
/// remaining voters would have no reachable quorum.
#[cfg_attr(test, utoipa::path(
    put, path = "/admin/cluster/members/{id}", operation_id = "changeMember", params(param::NodeId),
    request_body(content = ref("#/components/schemas/MemberRequest")),
    responses((status = 204, description = "The requested role is recorded")),
    extensions(("x-errors" = json!("MemberNotFound ClusterConflict OutcomeUnknown"))),
))]
pub(crate) async fn change<B: Backend>(
    operator: Operator,
    sender: Sender,
    State(state): State<Arc<AppState<B>>>,
    MemberPath(node): MemberPath,
    request: Request<Body>,
) -> Result<Response<Body>, Problem> {
    let bytes = body::take(request, state.limits.body_timeout).await?;
    let request: MemberRequest = decode::body(&bytes)?;
    let soften = |problem: Problem| problem.soften(request.soft_fail);
    let role = member_role(&request).map_err(soften)?;
    let action = Action::ChangeMember(ChangeMember {
        node,
        role,
        replaces: request.replaces,
    });
    let status = state.backend.status().cluster;
    let gives_up =
        |old: &_| role != Role::Voter || request.replaces.is_some_and(|other| other != *old);
    let itself = status
        .left_without(node)
        .filter(gives_up)
        .map(|old| (node, old));
    let replaced = request
        .replaces
        .and_then(|other| Some((other, status.left_without(other)?)));
    if let Some((node, old)) = itself.or(replaced) {
        return Err(soften(replacement_conflict(&status, node, old)));
    }
    let member = status.members.iter().find(|member| member.id == node);
    let loses_vote = member
        .is_some_and(|member| member.voter && role != Role::Voter && member.wanted != Some(role));
    if loses_vote && !request.force {
        let checked = check_majority_without(&state.backend, &status, &[node]).await;
        checked.map_err(soften)?;
    }
    let before = member.and_then(|member| member.wanted).map(wanted_role);
    let record = Record::new(sender, Actor::AdminToken(operator.0), &action);
    let record = record
        .with_any("force", request.force.then_some(true))
        .with_any("before", before);
    let changed = record.decide(&state, action, respond::done).await;
    changed.map_err(soften)
}

/// Transfer leadership
///
/// The cluster keeps serving requests during the transfer.
#[cfg_attr(test, utoipa::path(
    post, path = "/admin/cluster/leader", operation_id = "transferLeadership",
    request_body(content = ref("#/components/schemas/LeaderRequest")),
    responses((status = 204, description = "Leadership has moved to the requested node, or to any other node")),
    extensions(("x-errors" = json!("ClusterConflict"))),
))]
pub(crate) async fn lead<B: Backend>(
    operator: Operator,
    sender: Sender,
    State(state): State<Arc<AppState<B>>>,
    request: Request<Body>,
) -> Result<Response<Body>, Problem> {
    let bytes = body::take(request, state.limits.body_timeout).await?;
    let request: LeaderRequest = decode::body(&bytes)?;
    let soften = |problem: Problem| problem.soften(request.soft_fail);
    check_node("node", request.node).map_err(soften)?;
    let record = Record::of(sender, Actor::AdminToken(operator.0), "transfer-leadership");
    let hand_over = move |state: Arc<AppState<B>>| async move {
        Ok((state.backend.hand_over(request.node).await?, None))
    };
    let handed_over = record
        .with_any("member", request.node)
        .around(&state, hand_over)
        .await;
    handed_over.map_err(soften)?;
    Ok(respond::no_content())
}

/// Finish an upgrade
///
/// Raises the cluster version to the highest version that every member supports. After
/// that, nodes cannot be downgraded to a release that does not support it. Without `force`,
/// nothing changes unless every member responds.
#[cfg_attr(test, utoipa::path(
    post, path = "/admin/cluster/version", operation_id = "raiseClusterVersion", params(param::ForceUpgrade),
    responses((status = 204, description = "The cluster version is raised, or was already current")),
    extensions(("x-errors" = json!("ClusterConflict OutcomeUnknown"))),
))]
pub(crate) async fn raise_cluster_version<B: Backend>(
    operator: Operator,
    sender: Sender,
    State(state): State<Arc<AppState<B>>>,
    Query(query): Query<UpgradeQuery>,
) -> Result<Response<Body>, Problem> {
    let supported = state.find_local(|table| {
        let lowest = table
            .members()
            .map(|member| member.info.cluster_version)
            .min();
        lowest.filter(|lowest| *lowest > table.cluster_version())
    });
    // If no higher version is common to all members, propose `CLUSTER_VERSION_MAX`, so that the refusal names
    // an outdated member.
    let cluster_version = supported.unwrap_or(CLUSTER_VERSION_MAX);
    let status = state.backend.status().cluster;
    if cluster_version > status.cluster_version && !query.force {
        check_all_respond(&state.backend, &status).await?;
    }
    audit::change(
        &state,
        (operator, sender),
        Action::RaiseClusterVersion(cluster_version),
    )
    .await
}
