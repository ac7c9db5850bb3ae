//! Collects the current values of all metrics.

use evermind_raft::api::{ClusterStatus, Role};
use evermind_raft::node::NodeMetrics;

use super::{freezes, jobs};
use crate::backend::{Backend, Condition};
use crate::metrics::page::Page;
use crate::metrics::process;
use crate::metrics::table::{
    ACCEPTED_RELEASES, APPLIED_INDEX, BUILD_INFO, DISK_STALLED, DISK_SYNC, FAILING_RULES,
    FAILOVERS, FAILURE_TOLERANCE, GRANTS, HAS_LEADER, HEARTBEAT_INTERVAL, IS_LEADER, LAST_CONTACT,
    LEASES, LEASES_ENDED, LIMIT_USAGE, REPLICATION_LAG, REPLICATION_LAG_TIME, ROUND_TRIP,
    SCHEDULING_DELAY, TERM, VOTERS, WAITERS, WRITES_STALLED,
};
use crate::request::state::AppState;

pub(super) async fn page<B: Backend>(state: &AppState<B>) -> Page {
    let mut page = Page::default();
    state
        .deadlocks
        .write(&state.backend, &state.time_budget, &mut page)
        .await;
    freezes::write(&state.backend, &mut page).await;
    jobs::write(state, &mut page).await;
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
