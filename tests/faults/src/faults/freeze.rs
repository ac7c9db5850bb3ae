//! File systems that hang instead of failing, while a healthy node restarts or reconnects.

use std::time::{Duration, Instant};

use evermind_harness::cluster::NODES;
use evermind_harness::command::run;
use evermind_harness::http::Request;
use evermind_harness::until;
use serde_json::json;

use super::disk::images;
use super::network::reset_connections;
use crate::cluster::others;
use crate::context::Context;
use crate::faults::messages::DISK_STALLED;

/// With a healthy majority, grants resume within this time after the freeze.
const GRANT_TIMEOUT: Duration = Duration::from_secs(10);
const STEP_TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) fn leader(context: &Context<'_>) {
    repeat(context, |leader| vec![leader]);
}

pub(crate) fn follower(context: &Context<'_>) {
    repeat(context, |leader| vec![others(leader)[0]]);
}

pub(crate) fn leader_and_follower(context: &Context<'_>) {
    repeat(context, |leader| vec![leader, others(leader)[0]]);
}

/// Freezes the nodes that `victims` selects, alternately with a restart and with a reconnect.
fn repeat(context: &Context<'_>, victims: fn(u64) -> Vec<u64>) {
    while context.has_time() {
        freeze(context, victims, |id| {
            context.cluster.kill(id);
            context.cluster.launch(id);
        });
        freeze(context, victims, |id| reset_connections(context, id));
    }
}

fn freeze(context: &Context<'_>, victims: fn(u64) -> Vec<u64>, disturb: impl Fn(u64)) {
    let cluster = context.cluster;
    context.await_progress();
    let leader = cluster.leader();
    let victims = victims(leader);
    let healthy: Vec<u64> = NODES
        .into_iter()
        .filter(|id| !victims.contains(id))
        .collect();
    let reports = |id: &u64| cluster.reports(*id, DISK_STALLED);
    let reported: Vec<u64> = victims.iter().map(reports).collect();

    let frozen: Vec<_> = victims
        .iter()
        .map(|id| images(context).freeze(*id))
        .collect();
    let frozen_at = Instant::now();
    context.record_fault();
    disturb(others(leader)[1]);
    for (id, before) in victims.iter().zip(reported) {
        until(&format!("node {id} logs its stall"), STEP_TIMEOUT, || {
            (reports(id) > before).then_some(())
        });
        context.record_effect("stalls logged", 1);
    }
    if healthy.len() > victims.len() {
        for id in &healthy {
            until(&format!("node {id} grants"), STEP_TIMEOUT, || {
                context.serves(*id).then_some(())
            });
        }
        let took = frozen_at.elapsed();
        context.require(took <= GRANT_TIMEOUT, || {
            format!("grants resumed {took:?} after the freeze of node {victims:?}")
        });
        context.note(format!("grants after {} ms", took.as_millis()));
    }
    check_reports(context, &victims);

    drop(frozen);
    if healthy.len() < victims.len() {
        context.record_outage(frozen_at);
    }
    cluster.await_ready();
}

/// Checks that `/readyz`, the metric of the alert, `cluster` and `doctor` name each stalled node.
fn check_reports(context: &Context<'_>, stalled: &[u64]) {
    let cluster = context.cluster;
    let commands = ["cluster", "doctor"].map(|name| {
        let mut command = cluster.deployment.command();
        command.arg(name);
        let ended = run(command, STEP_TIMEOUT);
        ended.stdout + &ended.stderr
    });
    for id in stalled {
        let named = format!("the disk of node {id} is stalled");
        let [readyz, metrics] = ["/readyz", "/metrics"].map(|path| {
            let body = cluster.get(*id, path).map(|answer| answer.body);
            String::from_utf8_lossy(&body.unwrap_or_default()).into_owned()
        });
        for output in commands.iter().chain([&readyz]) {
            context.require(output.contains(&named), || {
                format!("no `{named}` in: {output}")
            });
        }
        context.require(metrics.contains("\nevermind_disk_stalled 1\n"), || {
            format!("node {id} has no metric for its stall")
        });
    }
}

/// A healthy follower is demoted at the moment when the disk of the other follower stalls. The
/// change must wait, because the cluster cannot do without the healthy one.
pub(crate) fn demotion(context: &Context<'_>) {
    let cluster = context.cluster;
    while context.has_time() {
        context.await_progress();
        let leader = cluster.leader();
        let (stalled, healthy) = (others(leader)[0], others(leader)[1]);
        let set_role = |role| {
            let path = format!("/admin/cluster/members/{healthy}");
            let request = Request::json_by("PUT", path, &json!({ "role": role, "force": true }));
            let reply = cluster
                .client(leader)
                .send(&request.bearer(&cluster.admin_token));
            assert_eq!(reply.status, 204, "{reply}");
        };
        let reported = cluster.reports(stalled, DISK_STALLED);
        let frozen = images(context).freeze(stalled);
        context.record_fault();
        set_role("learner");
        until("the stall is logged", STEP_TIMEOUT, || {
            (cluster.reports(stalled, DISK_STALLED) > reported).then_some(())
        });
        context.record_effect("stalls logged", 1);
        until("the healthy majority grants", GRANT_TIMEOUT, || {
            context.serves(healthy).then_some(())
        });
        set_role("voter");
        drop(frozen);
        cluster.await_ready();
    }
}
