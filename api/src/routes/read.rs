//! `GET /v1/locks`, `/v1/locks/{key}`, `/v1/cluster`, `/livez`, `/readyz`.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use evermind_lock::key_terms::Permission;
use evermind_lock::mutant;
use evermind_lock::names::Key;
use evermind_lock::outcome::{Missing, Refusal};
use evermind_raft::api::{Caller, Consistency};
use http::Response;

use super::extract::{LockPath, Query, Reader};
use super::respond;
use super::state::AppState;
use crate::backend::Backend;
use crate::contract::code::Code;
use crate::contract::lock_replies::{
    ClusterReply, Liveness, LockReply, LocksReply, Readiness, json, json_bytes, ok,
};
use crate::contract::problem::Problem;
use crate::contract::query::{LockQuery, LocksQuery, cursor};

/// A lock with at most this many holders is as cheap to encode as any other response.
const FEW_HOLDERS: usize = 8;

pub(crate) async fn lock<B: Backend>(
    Reader(admitted): Reader,
    State(state): State<Arc<AppState<B>>>,
    LockPath(key): LockPath,
    Query(LockQuery { consistency }): Query<LockQuery>,
) -> Result<Response<Body>, Problem> {
    one(&state, &admitted.caller, &key, consistency).await
}

async fn one<B: Backend>(
    state: &AppState<B>,
    caller: &Caller,
    key: &Key,
    consistency: Consistency,
) -> Result<Response<Body>, Problem> {
    check_terms(caller, Permission::Read, key.as_str())?;
    mutant!(LocalRead: let consistency = Consistency::Stale);
    let read = state.backend.lock(caller, key, consistency);
    match respond::read(state.limits.answer_margin, read).await? {
        Some(view) if view.grants.len() <= FEW_HOLDERS => Ok(json(&LockReply::from(&view))),
        Some(view) => {
            let encode = || json(&LockReply::from(&view));
            Ok(state.time_shares.run(Some(&caller.identity), encode).await)
        }
        None => Err(Problem::new(Code::LockNotFound, "the lock is free")),
    }
}

/// Reads are not in the log, so this is where the terms of an API key apply to them.
pub(super) fn check_terms(
    caller: &Caller,
    permission: Permission,
    key: &str,
) -> Result<(), Problem> {
    Ok(match &caller.terms {
        Some(terms) => terms.check(permission, Some(key)),
        None if permission == Permission::Force => Err(Refusal::Forbidden(Missing::Force)),
        None => Ok(()),
    }?)
}

pub(crate) async fn locks<B: Backend>(
    Reader(admitted): Reader,
    State(state): State<Arc<AppState<B>>>,
    Query(query): Query<LocksQuery>,
) -> Result<Response<Body>, Problem> {
    let caller = &admitted.caller;
    let (prefix, after, limit, consistency) = match query {
        LocksQuery::One(key, consistency) => return one(&state, caller, &key, consistency).await,
        LocksQuery::Page {
            prefix,
            after,
            limit,
            consistency,
        } => (prefix, after, limit, consistency),
    };
    check_terms(caller, Permission::Read, &prefix)?;
    let room = state.pages.reserve(&caller.identity)?;
    let read = (state.backend).locks(caller, &prefix, after.as_ref(), limit, consistency);
    let page = respond::read(state.limits.answer_margin, read).await?;
    let cursor = page.next_after.as_ref().map(cursor);
    let encode = || json_bytes(&LocksReply::new(&page, cursor));
    let bytes = state.time_shares.run(Some(&caller.identity), encode).await;
    Ok(ok(Body::from(room.hold(bytes))))
}

pub(crate) async fn cluster<B: Backend>(
    _: Reader,
    State(state): State<Arc<AppState<B>>>,
) -> Response<Body> {
    let backend = &state.backend;
    json(&ClusterReply::new(&backend.status(), backend.cluster_id()))
}

/// Says nothing about the cluster: restarting a node does not bring back a majority.
pub(crate) async fn livez() -> Response<Body> {
    json(&Liveness { alive: true })
}

pub(crate) async fn readyz<B: Backend>(
    State(state): State<Arc<AppState<B>>>,
) -> Result<Response<Body>, Problem> {
    respond::check_ready(&state)?;
    Ok(json(&Readiness { ready: true }))
}
