//! `GET /metrics`, for Prometheus.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use evermind_advice::history::{Job, JobPrefix, JobReport};
use evermind_lock::limits::NO_EXPIRY;
use evermind_lock::names::Resource;
use evermind_lock::table::LockTable;
use evermind_protocol::Code;
use evermind_raft::api::{ClusterStatus, Consistency, Role};
use evermind_raft::node::NodeMetrics;
use http::header::{CONTENT_TYPE, HOST};
use http::uri::Authority;
use http::{HeaderMap, HeaderValue, Response};
use tokio::time::timeout;

use super::warnings::longest_wait;
use crate::access::MetricsAccess;
use crate::backend::{Backend, Clock, Condition};
use crate::contract::problem::Problem;
use crate::metrics::page::Page;
use crate::metrics::process;
use crate::metrics::table::{
    ACCEPTED_RELEASES, APPLIED_INDEX, BUILD_INFO, DISK_STALLED, DISK_SYNC, FAILING_RULES,
    FAILOVERS, FAILURE_TOLERANCE, FREEZE_AGE, FREEZES, GRANTS, HAS_LEADER, HEARTBEAT_INTERVAL,
    HOLD_OFF, IS_LEADER, JOB_FIRST_SEEN, JOB_FROZEN, JOB_HELD, JOB_LAST_FAILURE, JOB_LAST_SUCCESS,
    JOB_WAITERS, JOBS_EXPORTED, JOBS_OMITTED, KEY_EXPIRY, LAST_CONTACT, LEASES, LEASES_ENDED,
    LICENCE_EXPIRY, LIMIT_USAGE, LONGEST_WAIT, Metric, REPLICATION_LAG, REPLICATION_LAG_TIME,
    ROUND_TRIP, SCHEDULING_DELAY, TERM, VOTERS, WAITERS, WRITES_STALLED,
};
use crate::request::auth::bearer;
use crate::request::connection::ClientConnection;
use crate::request::state::AppState;

const OPEN_METRICS: HeaderValue =
    HeaderValue::from_static("application/openmetrics-text; version=1.0.0; charset=utf-8");

/// Headers that a browser adds to a cross-origin request, or a reverse proxy to one that it
/// forwards.
const INDIRECT: [&str; 5] = ["origin", "forwarded", "via", "x-forwarded-for", "x-real-ip"];

pub(crate) async fn show<B: Backend>(
    State(state): State<Arc<AppState<B>>>,
    Extension(connection): Extension<ClientConnection>,
    headers: HeaderMap,
) -> Result<Response<Body>, Problem> {
    match state.policy.metrics() {
        MetricsAccess::Open if is_local(&headers) => {}
        MetricsAccess::Open => {
            return Err(Problem::new(
                Code::Forbidden,
                "without a token, the metrics are only served to direct requests for localhost or a loopback address: start this node with --metrics-token-file",
            ));
        }
        MetricsAccess::Off => {
            return Err(Problem::new(
                Code::NotFound,
                "metrics are disabled because this node is reachable from other machines: start it with --metrics-token-file",
            ));
        }
        MetricsAccess::Tokens(tokens) => {
            if tokens.name_of(bearer(&headers, "metrics token")?).is_none() {
                state.address_rate.check(connection.address)?;
                return Err(Problem::new(Code::Unauthorized, "invalid metrics token"));
            }
            connection.accept_key()?;
        }
    }
    let mut response = Response::new(Body::from(page(&state).await.text()));
    response.headers_mut().insert(CONTENT_TYPE, OPEN_METRICS);
    Ok(response)
}

/// Returns `true` if `Host` is a loopback name and there are no proxy or `Origin` headers. The
/// source address is not enough: DNS rebinding and proxies also produce loopback connections.
fn is_local(headers: &HeaderMap) -> bool {
    let authority = headers.get(HOST).map(HeaderValue::as_bytes);
    let Ok(authority) = Authority::try_from(authority.unwrap_or_default()) else {
        return false;
    };
    let host = authority.host().trim_matches(['[', ']']);
    let is_loopback = host.eq_ignore_ascii_case("localhost")
        || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    is_loopback && !INDIRECT.iter().any(|name| headers.contains_key(*name))
}

/// Collects the current values of all metrics.
async fn page<B: Backend>(state: &AppState<B>) -> Page {
    let mut page = Page::default();
    state
        .deadlocks
        .write(&state.backend, &state.time_budget, &mut page)
        .await;
    write_freezes(&state.backend, &mut page).await;
    write_warnings(state, &mut page).await;
    write_jobs(state, &mut page).await;
    let status = state.backend.status();
    write_cluster(
        &mut page,
        &status.cluster,
        state.backend.is(Condition::Ready),
    );
    write_node(&mut page, status.metrics, state.slots.usage());
    state.http_metrics.write(&mut page);
    page.count(
        FAILING_RULES,
        &[],
        state.tokens.failing_rules().len() as u64,
    );
    state.gauges.write(&mut page);
    process::write(&mut page);
    let labels = [
        env!("CARGO_PKG_VERSION"),
        &status.cluster.cluster_version.to_string(),
    ];
    page.count(BUILD_INFO, &labels, 1);
    page
}

fn write_cluster(page: &mut Page, status: &ClusterStatus, has_leader: bool) {
    let leads = status.role == Role::Leader && has_leader;
    page.count(HAS_LEADER, &[], has_leader.into());
    page.count(IS_LEADER, &[], leads.into());
    page.count(DISK_STALLED, &[], status.disk_stalled.into());
    page.number(HOLD_OFF, &[], status.hold_off.as_secs_f64());
    page.count(TERM, &[], status.term);
    page.count(APPLIED_INDEX, &[], status.applied_index);
    let voters = status.members.iter().filter(|member| member.voter);
    page.count(VOTERS, &[], voters.count() as u64);
    if !leads {
        return;
    }
    page.count(
        FAILURE_TOLERANCE,
        &[],
        status.failure_tolerance().unwrap_or(0),
    );
    for member in &status.members {
        if let Some(lag) = member.lag {
            page.count(REPLICATION_LAG, &[&member.id.to_string()], lag);
        }
    }
    for member in &status.members {
        if let Some(lag) = member.lag_time {
            page.number(
                REPLICATION_LAG_TIME,
                &[&member.id.to_string()],
                lag.as_secs_f64(),
            );
        }
    }
    for member in &status.members {
        if let Some(silence) = member.silence {
            let peer = member.id.to_string();
            page.number(LAST_CONTACT, &[&peer], silence.as_secs_f64());
        }
    }
}

fn write_node(page: &mut Page, node: NodeMetrics, (connections, connections_max): (usize, usize)) {
    page.count(FAILOVERS, &[], node.failovers);
    for (peer, time) in &node.round_trips {
        page.number(ROUND_TRIP, &[&peer.to_string()], time.as_secs_f64());
    }
    page.number(HEARTBEAT_INTERVAL, &[], node.heartbeat.as_secs_f64());
    page.count(WRITES_STALLED, &[], node.writes_stalled.into());
    page.number(SCHEDULING_DELAY, &[], node.scheduling_delay.as_secs_f64());
    page.count(GRANTS, &[], node.grants);
    page.count(LEASES_ENDED, &["released"], node.releases);
    page.count(LEASES_ENDED, &["expired"], node.expiries);
    page.count(LEASES_ENDED, &["forced"], node.forced_releases);
    page.count(ACCEPTED_RELEASES, &[], node.accepted_releases);
    page.count(LEASES, &[], node.leases as u64);
    page.count(WAITERS, &[], node.waiters as u64);
    for (limit, used, bound) in node.limits {
        write_usage(page, limit, used, bound);
    }
    write_usage(page, "connections", connections, connections_max);
    page.distribution(DISK_SYNC, &[], node.syncs);
}

#[allow(
    clippy::cast_precision_loss,
    reason = "a ratio needs no more precision"
)]
fn write_usage(page: &mut Page, limit: &str, used: usize, bound: usize) {
    page.number(LIMIT_USAGE, &[limit], used as f64 / bound as f64);
}

/// Writes the metrics of freezes. They have no labels, so that they name no tenant and no key.
async fn write_freezes<B: Backend>(backend: &B, page: &mut Page) {
    let now_ms = backend.now_ms(Clock::Current);
    let read = |table: &LockTable| {
        // The table's time stands still between log entries, and a frozen cluster may have none.
        let idle_ms = now_ms.saturating_sub(table.now_ms());
        let mut count = 0;
        let mut age_ms = 0;
        for (_, freeze) in table.all_freezes() {
            count += 1;
            if freeze.expires_in_ms == NO_EXPIRY {
                age_ms = freeze.age_ms.saturating_add(idle_ms).max(age_ms);
            }
        }
        (count, Duration::from_millis(age_ms))
    };
    if let Ok((count, age)) = backend.read(Consistency::Stale, read).await {
        page.count(FREEZES, &[], count);
        page.number(FREEZE_AGE, &[], age.as_secs_f64());
    }
}

/// Writes the longest wait and the first expiries. They have no labels, so that they name no tenant.
async fn write_warnings<B: Backend>(state: &AppState<B>, page: &mut Page) {
    // A node that is cut off would see every wait go on, and miss a renewal.
    if !state.backend.is(Condition::Ready) {
        return;
    }
    let waited_ms = longest_wait(state, None)
        .await
        .map_or(0, |wait| wait.waited_ms);
    page.number(
        LONGEST_WAIT,
        &[],
        Duration::from_millis(waited_ms).as_secs_f64(),
    );
    let wall_ms = state.wall_ms();
    let expiries = state.find_local(|table| Some(table.expiries(None, wall_ms)));
    for (metric, is_key) in [(KEY_EXPIRY, true), (LICENCE_EXPIRY, false)] {
        let own = expiries
            .iter()
            .flatten()
            .filter(|expiry| expiry.key.is_some() == is_key);
        if let Some(ms) = own.map(|expiry| expiry.expires_ms).min() {
            page.count(metric, &[], ms / 1_000);
        }
    }
}

/// The time for which a scrape waits for the history. The other metrics must arrive in any case.
const HISTORY_WAIT_MAX: Duration = Duration::from_millis(500);

/// Writes the metrics of the jobs that the operator monitors, from the history of locks.
///
/// Writes nothing unless the node's history is current. A node that is cut off or still loading
/// would report a job as late or as held, while the other nodes know better.
async fn write_jobs<B: Backend>(state: &AppState<B>, page: &mut Page) {
    let prefixes = state.policy.job_prefixes();
    if prefixes.is_empty() || !state.backend.is(Condition::Ready) {
        return;
    }
    let read = async {
        let history = state.backend.history().await.ok()?;
        let report = || history.jobs(&prefixes);
        state.time_budget.run(None, report).await
    };
    if let Ok(Some(report)) = timeout(HISTORY_WAIT_MAX, read).await {
        let now_ms = state.backend.now_ms(Clock::Current);
        write_report(page, &prefixes, &report, now_ms);
        for job in &report.jobs {
            let (tenant, key) = (job.tenant.clone(), job.key.clone());
            let freeze = state.find_local(|table| table.freeze_of(&Resource { tenant, key }));
            page.count(JOB_FROZEN, &labels(job), freeze.is_some().into());
        }
    }
}

fn write_report(page: &mut Page, prefixes: &[JobPrefix], report: &JobReport, now_ms: u64) {
    let mut write_times = |metric: Metric, ms: &dyn Fn(&Job) -> u64| {
        for job in &report.jobs {
            let time = Duration::from_millis(ms(job));
            page.number(metric, &labels(job), time.as_secs_f64());
        }
    };
    write_times(JOB_LAST_SUCCESS, &|job| job.success_wall_ms);
    write_times(JOB_LAST_FAILURE, &|job| job.failure_wall_ms);
    write_times(JOB_FIRST_SEEN, &|job| job.first_seen_wall_ms);
    write_times(JOB_HELD, &|job| {
        job.granted_ms.map_or(0, |ms| now_ms.saturating_sub(ms))
    });
    for job in &report.jobs {
        page.count(JOB_WAITERS, &labels(job), job.waiters as u64);
    }
    for prefix in prefixes {
        let names = [prefix.tenant.as_str(), prefix.prefix.as_str()];
        let jobs = report.jobs.iter();
        let covered = jobs.filter(|job| prefix.covers(&job.tenant, &job.key));
        page.count(JOBS_EXPORTED, &names, covered.count() as u64);
    }
    for (prefix, omitted) in prefixes.iter().zip(&report.omitted) {
        let names = [prefix.tenant.as_str(), prefix.prefix.as_str()];
        page.count(JOBS_OMITTED, &names, *omitted as u64);
    }
}

fn labels(job: &Job) -> [&str; 2] {
    [job.tenant.as_str(), job.key.as_str()]
}
