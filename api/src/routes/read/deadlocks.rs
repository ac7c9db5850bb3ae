//! `GET /v1/blockers` and `/v1/deadlocks`, and their forms under `/admin`.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use evermind_lock::command::LicenceId;
use evermind_lock::key_terms::Permission;
use evermind_lock::names::TenantId;
use evermind_lock::table::{self, DEADLOCK_EDGES_MAX, LockTable, PartyKind};
use evermind_protocol::{Blockers, Deadlock, DeadlocksPage, FrozenWait, WaitEdge, WaitParty};
use evermind_raft::api::Consistency;
use http::Response;
use tokio::time::Instant;

use crate::backend::Backend;
use crate::contract::encode::{json_bytes, ok};
use crate::contract::freezes::freeze_info;
use crate::contract::ids::session_name;
use crate::contract::lock_replies::mode_fields;
use crate::contract::problem::Problem;
use crate::contract::query::{BlockersQuery, ConsistencyQuery, DeadlocksQuery};
use crate::request::auth::{check_key, check_terms, prefix_of};
use crate::request::extract::{Operator, Principal, Query, Reader, TargetLock};
#[cfg(test)]
use crate::request::parameters as param;
use crate::request::respond;
use crate::request::state::AppState;

/// The time after which a page of the operator starts no search of another tenant.
const PAGE_TIME: Duration = Duration::from_millis(500);

/// Find out why a lock's waiters wait
///
/// Returns the lock's holders, the locks that their sessions wait for, those locks' holders, and so
/// on. Also reports whether the lock's waiters are part of a deadlock, or wait behind one, and
/// whether its key is frozen, or a holder waits for a frozen key. An API key with a prefix
/// sees only the locks under that prefix.
#[cfg_attr(test, utoipa::path(
    get, path = "/v1/blockers", operation_id = "getBlockers", tag = "reads",
    params(param::KeyQuery, param::Consistency),
    responses((status = 200, description = "The blockers, also of a free lock",
        body = ref("#/components/schemas/Blockers"))),
    extensions(("x-errors" = json!("InvalidRequest"))),
))]
pub(crate) async fn blockers<B: Backend>(
    TargetLock(who, resource): TargetLock,
    State(state): State<Arc<AppState<B>>>,
    Query(query): Query<BlockersQuery>,
) -> Result<Response<Body>, Problem> {
    let mut prefix = "";
    if let Principal::Key(auth) = &who {
        check_terms(&auth.caller, Permission::Read, resource.key.as_str())?;
        prefix = prefix_of(&auth.caller);
    }
    let payer = who.payer();
    let permit = state.list_responses.take(payer)?;
    catch_up(&state, query.consistency).await?;
    let read = |table: &LockTable| {
        (
            table.blockers(&resource, prefix),
            table.freeze_of(&resource),
        )
    };
    let (found, freeze) = search(&state, payer, read).await;
    who.key().map_or(Ok(()), |key| check_key(&state, key))?;
    let shown = payer.is_none().then_some(&resource.tenant);
    let encode = || {
        json_bytes(&Blockers {
            chain: found.chain.iter().map(edge).collect(),
            frozen_waits: found.frozen_waits.iter().map(frozen_wait).collect(),
            truncated: found.is_truncated,
            deadlocked: found.is_deadlocked,
            deadlock: found.deadlock.as_ref().map(|cycle| deadlock(cycle, shown)),
            freeze: freeze.as_ref().map(freeze_info),
            complete: found.is_complete,
        })
    };
    let bytes = state.time_budget.run(payer, encode).await;
    Ok(ok(Body::from(permit.hold(bytes))))
}

/// Find out why the waiters of any tenant's lock wait
///
/// Works like `/v1/blockers`, but requires the admin token.
#[cfg_attr(test, utoipa::path(
    get, path = "/admin/blockers/{identity}", operation_id = "getBlockersAsOperator",
    params(param::Tenant, param::KeyQuery, param::Consistency),
    responses((status = 200, description = "The blockers, also of a free lock",
        body = ref("#/components/schemas/Blockers"))),
    extensions(("x-errors" = json!("InvalidRequest"))),
))]
pub(crate) async fn blockers_of_any<B: Backend>(
    target: TargetLock,
    state: State<Arc<AppState<B>>>,
    query: Query<BlockersQuery>,
) -> Result<Response<Body>, Problem> {
    blockers(target, state, query).await
}

/// List the deadlocks
///
/// Returns the groups of sessions that wait for each other. The cluster never breaks a deadlock:
/// evict one of its waiters, or let a wait time out. An API key with a prefix sees only the
/// deadlocks whose locks are all under that prefix.
#[cfg_attr(test, utoipa::path(
    get, path = "/v1/deadlocks", operation_id = "listDeadlocks", tag = "reads",
    params(param::Consistency),
    responses((status = 200, description = "The deadlocks",
        body = ref("#/components/schemas/DeadlocksPage"))),
    extensions(("x-errors" = json!("InvalidRequest"))),
))]
pub(crate) async fn list<B: Backend>(
    Reader(auth): Reader,
    State(state): State<Arc<AppState<B>>>,
    Query(ConsistencyQuery { consistency }): Query<ConsistencyQuery>,
) -> Result<Response<Body>, Problem> {
    let caller = &auth.caller;
    let tenant = &caller.tenant;
    let prefix = prefix_of(caller);
    check_terms(caller, Permission::Read, prefix)?;
    let payer = Some(caller.licence);
    let permit = state.list_responses.take(payer)?;
    catch_up(&state, consistency).await?;
    let found = search(&state, payer, |t| t.deadlocks(tenant, prefix)).await;
    check_key(&state, caller.id)?;
    let encode = || json_bytes(&page(&[(None, found)], None));
    let bytes = state.time_budget.run(payer, encode).await;
    Ok(ok(Body::from(permit.hold(bytes))))
}

/// List the deadlocks of every tenant
///
/// Works like `/v1/deadlocks`, but requires the admin token. Each deadlock includes its tenant.
/// Tenants are searched one after the other, so a page is not a snapshot.
#[cfg_attr(test, utoipa::path(
    get, path = "/admin/deadlocks", operation_id = "listDeadlocksAsOperator",
    params(param::DeadlockFilter, param::TenantCursor, param::Consistency),
    responses((status = 200, description = "A page of deadlocks",
        body = ref("#/components/schemas/DeadlocksPage"))),
    extensions(("x-errors" = json!("InvalidRequest"))),
))]
pub(crate) async fn list_all<B: Backend>(
    _: Operator,
    State(state): State<Arc<AppState<B>>>,
    Query(query): Query<DeadlocksQuery>,
) -> Result<Response<Body>, Problem> {
    if query.tenant.is_some() && query.after.is_some() {
        return Err(Problem::invalid("`identity` does not allow `cursor`"));
    }
    let permit = state.list_responses.take(None)?;
    catch_up(&state, query.consistency).await?;
    let following = |after: Option<&_>| state.find_local(|t| t.next_tenant_with_waits(after));
    let mut next = query
        .tenant
        .clone()
        .or_else(|| following(query.after.as_ref()));
    let mut all = Vec::new();
    let mut edges = 0;
    let mut cursor = None;
    let began = Instant::now();
    while let Some(tenant) = next.take() {
        let found = search(&state, None, |table| table.deadlocks(&tenant, "")).await;
        edges += found.cycles.iter().map(Vec::len).sum::<usize>();
        next = following(Some(&tenant)).filter(|_| query.tenant.is_none());
        if edges >= DEADLOCK_EDGES_MAX || began.elapsed() >= PAGE_TIME {
            cursor = next.take().map(|_| tenant.to_string());
        }
        all.push((Some(tenant), found));
    }
    let encode = || json_bytes(&page(&all, cursor));
    let bytes = state.time_budget.run(None, encode).await;
    Ok(ok(Body::from(permit.hold(bytes))))
}

/// Waits until this node's table has the requested consistency.
async fn catch_up<B: Backend>(
    state: &AppState<B>,
    consistency: Consistency,
) -> Result<(), Problem> {
    respond::read_table(state, consistency, |_| ()).await
}

/// Reads this node's table as one step of the time budget of `payer`.
async fn search<B: Backend, T>(
    state: &AppState<B>,
    payer: Option<LicenceId>,
    read: impl FnOnce(&LockTable) -> T + Send,
) -> T {
    let step = || state.find_local(|table| Some(read(table)));
    let found = state.time_budget.begin_exclusive(payer, step).await;
    found.expect("a stale read is ready at once, and never fails")
}

fn page(all: &[(Option<TenantId>, table::Deadlocks)], cursor: Option<String>) -> DeadlocksPage {
    let deadlocks = all.iter().flat_map(|(tenant, found)| {
        found
            .cycles
            .iter()
            .map(|cycle| deadlock(cycle, tenant.as_ref()))
    });
    DeadlocksPage {
        deadlocks: deadlocks.collect(),
        count: all.iter().map(|(_, found)| found.count as u64).sum(),
        complete: all.iter().all(|(_, found)| found.is_complete),
        cursor,
    }
}

fn deadlock(cycle: &[table::WaitEdge], tenant: Option<&TenantId>) -> Deadlock {
    Deadlock {
        identity: tenant.map(TenantId::to_string),
        cycle: cycle.iter().map(edge).collect(),
    }
}

fn edge(edge: &table::WaitEdge) -> WaitEdge {
    WaitEdge {
        key: edge.key.to_string(),
        depth: edge.depth as u64,
        waiter: edge.waiter.as_ref().map(party),
        blocker: party(&edge.blocker),
    }
}

fn frozen_wait(wait: &table::FrozenWait) -> FrozenWait {
    FrozenWait {
        key: wait.key.to_string(),
        waiter: party(&wait.waiter),
        freeze: freeze_info(&wait.freeze),
    }
}

fn party(party: &table::Party) -> WaitParty {
    let (fencing_token, ticket) = match party.kind {
        PartyKind::Grant(token) => (Some(token), None),
        PartyKind::Wait(ticket) => (None, Some(ticket)),
    };
    WaitParty {
        fencing_token,
        held_for_ms: fencing_token.map(|_| party.age_ms),
        ticket,
        waited_ms: ticket.map(|_| party.age_ms),
        session: party.session.map(session_name),
        owner: party.owner.as_ref().map(ToString::to_string),
        mode: mode_fields(party.mode),
        released: party.is_released,
        forced: party.is_forced,
    }
}
