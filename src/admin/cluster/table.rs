//! The table of members that `evermind cluster` prints, and its summary.

use evermind_client::{ClusterInfo, MemberInfo, MemberState, WantedRole};

use super::mismatch;
use super::quorum::Quorum;
use super::reachability::is_reported_up;
use super::views::{self, View};
use super::wait::is_settled;
use crate::cli::table;

const HEADER: [&str; 9] = [
    "NAME", "ID", "ROLE", "STATE", "LAG", "VERSION", "REGION", "URL", "PEER",
];
const UP: &str = "up";

/// Formats one row for each member and pending name, followed by the health of the cluster.
pub(super) fn render(views: &[View]) -> String {
    let Some(cluster) = views::freshest_status(views) else {
        return String::new();
    };
    let quorum = Quorum::of(views);
    let state = |member| state(member, views, quorum.as_ref());
    let members = cluster.members.iter().map(|member| {
        let name = match member.name.as_str() {
            "" => format!("node-{}", member.id),
            name => name.to_owned(),
        };
        let lag = member.lag.filter(|_| state(member) != "down");
        vec![
            name,
            member.id.to_string(),
            role(member, cluster).to_owned(),
            state(member).to_owned(),
            lag.map_or_default(|lag| lag.to_string()),
            views::self_report(views, member).version.clone(),
            member.region.clone(),
            member.http.clone(),
            member.peer.clone(),
        ]
    });
    let pending = cluster.pending_names.iter().map(|pending| {
        let row = [&pending.name, "", "admitted", "not joined"];
        row.map(str::to_owned).to_vec()
    });
    let mut rows: Vec<_> = members.chain(pending).collect();
    for row in &mut rows {
        row.resize(HEADER.len(), String::new());
        for cell in row.iter_mut().filter(|cell| cell.is_empty()) {
            cell.push('-');
        }
    }
    let are_all_up = cluster.members.iter().all(|member| state(member) == UP);
    let health = match &quorum {
        _ if views::mixed_clusters_error(views).is_some() => {
            "unhealthy: more than one cluster".to_owned()
        }
        Some(quorum) => health(cluster, quorum, are_all_up),
        None => "unknown: the leader did not respond".to_owned(),
    };
    let newest = views::statuses(views).max_by_key(|info| info.applied_index);
    let newest = newest.unwrap_or(cluster);
    let id = match newest.cluster_id.as_str() {
        "" => String::new(),
        id => format!("cluster {id}, "),
    };
    let table = table::render(&HEADER, &rows);
    let cluster_version = mismatch::cluster_version(newest);
    let id = evermind_process::escape::line(&id);
    format!("{table}\n{health}\n{id}{cluster_version}\n")
}

fn health(cluster: &ClusterInfo, quorum: &Quorum, are_all_up: bool) -> String {
    let up = quorum.agree;
    let voters = quorum.voters;
    let Some(spare) = up.checked_sub(quorum.majority) else {
        return format!("unavailable: {up} of {voters} voters have a leader");
    };
    let is_changing = cluster.joint
        || !cluster.pending_names.is_empty()
        || !cluster.members.iter().all(is_settled);
    let word = match (are_all_up && up == voters, is_changing) {
        (false, _) => "degraded",
        (true, true) => "changing",
        (true, false) => "healthy",
    };
    format!("{word}: {up} of {voters} voters up, {spare} may fail")
}

fn role(member: &MemberInfo, cluster: &ClusterInfo) -> &'static str {
    match (member.voter, &member.wanted) {
        (_, WantedRole::Leaving) => "leaving",
        (true, WantedRole::Learner) => "demoting",
        (true, _) if cluster.leader == Some(member.id) => "leader",
        (true, _) => "follower",
        (false, WantedRole::Voter) => "joining",
        (false, _) => "learner",
    }
}

/// Describes a member by its own response, or else by the responses of the others.
fn state(member: &MemberInfo, views: &[View], quorum: Option<&Quorum>) -> &'static str {
    let own = views::statuses(views).find(|info| info.id == member.id);
    let is_missing = quorum.is_some_and(|quorum| quorum.missing.contains(&member.id));
    match (views::unhealthy_state(views, member.id), own) {
        (Some(MemberState::DiskStalled), _) => "disk stalled",
        (Some(MemberState::WritesStalled), _) => "writes stalled",
        (Some(MemberState::NoLeader), _) => "no leader",
        (Some(MemberState::Lagging), _) => "lagging",
        (Some(MemberState::Starting), _) => "starting",
        (None, _) if member.flapping && !is_missing => "flapping",
        (None, Some(own)) if views::followed(views, own).is_some() => UP,
        (None, None) if is_reported_up(views, member) => UP,
        (None, None) if !is_missing && views::of_leader(views).is_none() => "unknown",
        _ => "down",
    }
}
