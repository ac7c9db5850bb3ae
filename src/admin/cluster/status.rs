//! The cluster status, as reported by each node.

use std::process::ExitCode;
use std::time::Duration;

use evermind_client::{ClusterInfo, Error, MemberInfo, NodeRole, WantedRole};
use evermind_process::exit::{Failure, UNAVAILABLE};
use evermind_process::runtime::single_threaded;
use evermind_process::say;
use serde_json::{Value, json};

use super::mixture;
use super::quorum::{LIST_ALL, Quorum, UNKNOWN};
use super::views::{self, View, query_all};
use crate::cli::client_error::to_failure;
use crate::cli::status_connection::StatusConnection;
use crate::cli::{output, table};

pub(super) fn run(connection: &StatusConnection, json: bool) -> Result<ExitCode, Failure> {
    let (client, is_operator) = connection.client_of_all()?;
    let mut views = single_threaded()?.block_on(query_all(&client, is_operator));
    if views.iter().all(|(_, view)| view.is_err()) {
        // A rejection is more informative than a connection error.
        let refused = |(_, view): &View| matches!(view, Err(Error::Refused(_)));
        let which = views.iter().position(refused).unwrap_or(0);
        if let (_, Err(error)) = views.swap_remove(which) {
            return Err(to_failure(error));
        }
    }
    if json {
        output::line(&Value::Array(views.iter().map(as_json).collect()).to_string())?;
        return check_quorum(&views);
    }
    let header = ["NODE", "ROLE", "LEADER", "TERM", "APPLIED", "HTTP"];
    let nodes = table::render(&header, &views.iter().map(row).collect::<Vec<_>>());
    let header = [
        "MEMBER", "VOTES", "VERSION", "LAG", "REGION", "HTTP", "PEER",
    ];
    let members = table::render(&header, &members(&views));
    // Version 0.1.0 does not report which cluster versions the members support.
    let best = views::known(&views).max_by_key(|info| {
        (
            info.members.iter().any(|member| member.level > 0),
            info.applied_index,
        )
    });
    let level = best.map(mixture::level).unwrap_or_default();
    output::write(&format!("{nodes}\n{members}\n{level}\n"))?;
    check_quorum(&views)
}

/// Fails if the nodes belong to different clusters, or if no majority of the voters agrees on a
/// leader. Warns if a voter is down or a membership change is in progress.
fn check_quorum(views: &[View]) -> Result<ExitCode, Failure> {
    if let Some(failure) = views::mixed(views) {
        return Err(failure);
    }
    for message in views::stalled(views) {
        say!("warning: {message}");
    }
    let Some(quorum) = Quorum::of(views) else {
        return Err(Failure::new(UNKNOWN).hint(LIST_ALL).code(UNAVAILABLE));
    };
    let majority = quorum.majority;
    let missing: Vec<_> = quorum
        .missing
        .iter()
        .map(|id| format!("node {id}"))
        .collect();
    let missing = if missing.is_empty() {
        String::new()
    } else {
        format!("; check {}", missing.join(", "))
    };
    if quorum.agree < majority {
        return Err(Failure::new(format!(
            "no majority: {quorum}, but {majority} are required"
        ))
        .hint(format!(
            "no locks can be granted until more nodes are up and can reach each other{missing}"
        ))
        .code(UNAVAILABLE));
    }
    let mut known = views::known(views);
    for why in hold_off(known.clone())
        .into_iter()
        .chain(mixture::timings(known.clone()))
    {
        say!("warning: {why}");
    }
    if known.any(|info| info.role == NodeRole::Leader && info.joint) {
        say!(
            "warning: a membership change is in progress: majorities of both the old and the new voters are required"
        );
    }
    if quorum.agree == majority && quorum.voters > 1 {
        say!(
            "warning: one failure away from an outage: {quorum}, and {majority} are required{missing}"
        );
    } else if !missing.is_empty() {
        say!("warning: {quorum}{missing}");
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns a message saying when a restored cluster starts granting locks, if it has not yet.
pub(crate) fn hold_off<'a>(known: impl Iterator<Item = &'a ClusterInfo>) -> Option<String> {
    let left_ms = known.map(|info| info.hold_off_ms).max();
    let left_ms = left_ms.filter(|left_ms| *left_ms > 0)?;
    let left = humantime::format_duration(Duration::from_secs(left_ms.div_ceil(1_000)));
    Some(format!(
        "the cluster was restored from a backup and grants no new locks for another {left}"
    ))
}

fn row((endpoint, view): &View) -> Vec<String> {
    let node = match view {
        Ok(response) => &response.value,
        Err(error) => {
            let unknown = ["?", "-", "-", "-", "-"].map(str::to_owned);
            return [&unknown[..], &[format!("{endpoint} ({error})")]].concat();
        }
    };
    let leader = node.leader.map(|leader| leader.to_string());
    vec![
        node.id.to_string(),
        node.role.to_string(),
        leader.unwrap_or_else(|| "-".to_owned()),
        node.term.to_string(),
        node.applied_index.to_string(),
        endpoint.to_string(),
    ]
}

/// Returns the member rows, from the leader or else the most up-to-date node.
fn members(views: &[View]) -> Vec<Vec<String>> {
    let known = views.iter().filter_map(|(_, view)| view.as_ref().ok());
    // Only the leader reports replication lag.
    let newest = known.max_by_key(|response| {
        let info = &response.value;
        (info.role == NodeRole::Leader, info.term, info.applied_index)
    });
    let mut members = newest.map_or_else(Vec::new, |response| response.value.members.clone());
    members.sort_by_key(|member| member.id);
    let row = |member: MemberInfo| {
        let voter = match (member.voter, &member.wanted) {
            (_, WantedRole::Leaving) => "leaving",
            (true, WantedRole::Learner) => "demoting",
            (true, _) => "yes",
            (false, WantedRole::Voter) => "joining",
            (false, _) => "no",
        };
        let or_dash = |text: String| {
            if text.is_empty() {
                "-".to_owned()
            } else {
                text
            }
        };
        let lag = member.lag.map(|lag| lag.to_string());
        vec![
            member.id.to_string(),
            voter.to_owned(),
            or_dash(member.version),
            or_dash(lag.unwrap_or_default()),
            or_dash(member.region),
            member.http,
            member.peer,
        ]
    };
    members.into_iter().map(row).collect()
}

fn as_json((endpoint, view): &View) -> Value {
    let endpoint = endpoint.to_string();
    let cluster = match view {
        Ok(response) => serde_json::from_str(&response.body).map_err(|error| error.to_string()),
        Err(error) => Err(error.to_string()),
    };
    match cluster {
        Ok::<Value, _>(cluster) => json!({ "endpoint": endpoint, "cluster": cluster }),
        Err(error) => json!({ "endpoint": endpoint, "error": error }),
    }
}
