//! `GET /v1/warnings` and `/admin/warnings`. The metrics report the same, without any names.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use evermind_lock::key_terms::Permission;
use evermind_lock::licence::FoundKey;
use evermind_lock::table::{LockTable, WaitSearch};
use evermind_lock::warning::{Expiry, LongWait};
use evermind_protocol::{self as protocol, Warnings};
use evermind_raft::api::Consistency;
use http::Response;
use tokio::time::timeout;

use crate::backend::{Backend, Clock};
use crate::contract::encode::json;
use crate::contract::ids::{key_id, licence_id};
use crate::contract::problem::Problem;
use crate::request::auth::{check_terms, prefix_of};
use crate::request::extract::{Operator, Reader};
use crate::request::respond;
use crate::request::state::AppState;

const EXPIRIES_MAX: usize = 10;
/// The number of waiters that are examined while no entry is applied.
const WAITERS_PER_STEP: usize = 256;
/// The time after which the search returns the longest wait that it has found.
const SEARCH_TIME: Duration = Duration::from_millis(500);

/// Find long waits and expiring credentials
///
/// Returns the longest wait for the locks that the API key may read, and the expiries of that key
/// and of its licence.
#[cfg_attr(test, utoipa::path(
    get, path = "/v1/warnings", operation_id = "getWarnings", tag = "reads",
    responses((status = 200, description = "The warnings", body = ref("#/components/schemas/Warnings"))),
    extensions(("x-errors" = json!("NotReady"))),
))]
pub(crate) async fn own<B: Backend>(
    Reader(auth): Reader,
    State(state): State<Arc<AppState<B>>>,
) -> Result<Response<Body>, Problem> {
    check_terms(&auth.caller, Permission::Read, prefix_of(&auth.caller))?;
    respond(&state, Some(&auth.caller)).await
}

/// Find the long waits and expiring credentials of all tenants
///
/// Works like `/v1/warnings`, but requires the admin token.
#[cfg_attr(test, utoipa::path(
    get, path = "/admin/warnings", operation_id = "getWarningsAsOperator",
    responses((status = 200, description = "The warnings", body = ref("#/components/schemas/Warnings"))),
    extensions(("x-errors" = json!("NotReady"))),
))]
pub(crate) async fn all<B: Backend>(
    _: Operator,
    State(state): State<Arc<AppState<B>>>,
) -> Result<Response<Body>, Problem> {
    respond(&state, None).await
}

async fn respond<B: Backend>(
    state: &AppState<B>,
    caller: Option<&FoundKey>,
) -> Result<Response<Body>, Problem> {
    let _permit = state.list_responses.take(caller.map(|key| key.licence))?;
    let (key, wall_ms) = (caller.map(|key| key.id), state.wall_ms());
    let read = |table: &LockTable| {
        let checked = key.map_or(Ok(()), |key| table.check_key(key));
        checked.map(|()| table.expiries(key, wall_ms))
    };
    let mut expiries = respond::read_table(state, Consistency::Linearizable, read).await??;
    expiries.sort_by_key(|expiry| expiry.expires_ms);
    let first = expiries.iter().take(EXPIRIES_MAX);
    let wait = longest_wait(state, caller).await;
    Ok(json(&Warnings {
        longest_wait: wait.map(|wait| protocol::LongWait {
            identity: caller.is_none().then(|| wait.resource.tenant.to_string()),
            key: wait.resource.key.to_string(),
            owner: wait.owner.as_ref().map(ToString::to_string),
            waited_ms: wait.waited_ms,
            ended: wait.ended_ms.is_some(),
        }),
        expiries: first.map(|found| expiry(found, wall_ms)).collect(),
    }))
}

fn expiry(expiry: &Expiry, wall_ms: u64) -> protocol::Expiry {
    protocol::Expiry {
        licence: licence_id(expiry.licence),
        api_key: expiry.key.as_ref().map(|(id, _)| key_id(*id)),
        name: match &expiry.key {
            Some((_, name)) => name.as_ref().map(ToString::to_string),
            None => Some(expiry.licence_name.to_string()),
        },
        expires_in_ms: expiry.expires_ms.saturating_sub(wall_ms),
    }
}

/// Returns the longest current or recent wait that `caller` may see; for `None`, of all tenants.
pub(super) async fn longest_wait<B: Backend>(
    state: &AppState<B>,
    caller: Option<&FoundKey>,
) -> Option<LongWait> {
    let (own, prefix) = (caller.map(|key| &key.tenant), caller.map_or("", prefix_of));
    let payer = caller.map(|key| key.licence);
    let now_ms = state.backend.now_ms(Clock::Current);
    let ended = &state.events.statistics.ended_waits;
    let mut search = WaitSearch::new(own, prefix, now_ms);
    search.longest = ended.longest(own, prefix, now_ms);
    let steps = async {
        let mut step = || {
            let step = |table: &LockTable| Some(table.search_waits(&mut search, WAITERS_PER_STEP));
            state.find_local(step).unwrap_or(true)
        };
        let mut is_complete = state.time_budget.begin_exclusive(payer, &mut step).await;
        while !is_complete {
            is_complete = state.time_budget.run_exclusive(payer, &mut step).await;
        }
    };
    let _ = timeout(SEARCH_TIME, steps).await;
    search.longest
}
