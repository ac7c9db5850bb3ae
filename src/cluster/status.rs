//! The cluster as each node sees it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::process::ExitCode;
use std::time::Duration;

use evermind_client::{Client, ClusterInfo, Endpoint, Error, MemberInfo, Response};
use futures_util::future::join_all;
use serde_json::{Value, json};

use super::mixture;
use crate::cli::connection::Connection;
use crate::cli::exit::{Failure, UNAVAILABLE};
use crate::cli::runtime::single_threaded;
use crate::cli::stderr::say;
use crate::cli::{output, table};

/// The response of one node.
pub(crate) type View = (Endpoint, Result<Response<ClusterInfo>, Error>);

pub(super) fn run(connection: &Connection, json: bool) -> Result<ExitCode, Failure> {
    let client = connection.client_of_all()?;
    let mut views = single_threaded()?.block_on(query_all(&client, false));
    if views.iter().all(|(_, view)| view.is_err()) {
        // The answer of a node that refuses says more than the silence of one that is down.
        let refused = |(_, view): &View| matches!(view, Err(Error::Refused(_)));
        let which = views.iter().position(refused).unwrap_or(0);
        if let (_, Err(error)) = views.swap_remove(which) {
            return Err(error.into());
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
    let known = views
        .iter()
        .filter_map(|(_, view)| Some(&view.as_ref().ok()?.value));
    // Version 0.1.0 does not show the levels of the members.
    let best = known.max_by_key(|info| {
        (
            info.members.iter().any(|member| member.level > 0),
            info.applied_index,
        )
    });
    let level = best.map(mixture::level).unwrap_or_default();
    output::write(&format!("{nodes}\n{members}\n{level}\n"))?;
    check_quorum(&views)
}

/// Queries all nodes at the same time, so that a frozen node delays the command only once.
pub(crate) async fn query_all(client: &Client, is_operator: bool) -> Vec<View> {
    let query = async |endpoint: &Endpoint| {
        let view = if is_operator {
            client.cluster_as_operator(endpoint).await
        } else {
            client.cluster(endpoint).await
        };
        (endpoint.clone(), view)
    };
    join_all(client.endpoints().iter().map(query)).await
}

/// Fails if no majority of the voting nodes agrees on a leader, and warns if the majority is bare or the voters are
/// changing.
fn check_quorum(views: &[View]) -> Result<ExitCode, Failure> {
    let Some(quorum) = Quorum::of(views) else {
        return Ok(ExitCode::SUCCESS);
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
        format!("; look at {}", missing.join(", "))
    };
    if quorum.agree < majority {
        return Err(
            Failure::new(format!("no majority: {quorum}, {majority} are required"))
                .hint(format!(
                    "no lock is granted until more nodes are up and reach each other{missing}"
                ))
                .code(UNAVAILABLE),
        );
    }
    let mut known = views
        .iter()
        .filter_map(|(_, view)| Some(&view.as_ref().ok()?.value));
    for why in hold_off(known.clone())
        .into_iter()
        .chain(mixture::timings(known.clone()))
    {
        say!("warning: {why}");
    }
    if known.any(|info| info.role == "leader" && info.joint) {
        say!("warning: the voting nodes are changing: for a moment, two majorities are required");
    }
    if quorum.agree == majority && quorum.voters > 1 {
        say!(
            "warning: one failure away from an outage: {quorum}, {majority} are required{missing}"
        );
    }
    Ok(ExitCode::SUCCESS)
}

/// Why a restored cluster grants no new lock, and for how long.
pub(crate) fn hold_off<'a>(known: impl Iterator<Item = &'a ClusterInfo>) -> Option<String> {
    let left_ms = known.map(|info| info.hold_off_ms).max();
    let left_ms = left_ms.filter(|left_ms| *left_ms > 0)?;
    let left = humantime::format_duration(Duration::from_secs(left_ms.div_ceil(1_000)));
    Some(format!(
        "the cluster was restored from a backup, and grants no new lock for {left}"
    ))
}

/// The state of the quorum, as far as the queried nodes show it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Quorum {
    /// Number of voting nodes.
    pub(crate) voters: usize,
    /// The most voting nodes that name the same leader.
    pub(crate) agree: usize,
    /// How many have to agree.
    pub(crate) majority: usize,
    /// The voting nodes that name no leader, or do not answer.
    pub(crate) missing: Vec<u64>,
}

impl fmt::Display for Quorum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (agree, voters) = (self.agree, self.voters);
        write!(f, "{agree} of {voters} voting nodes agree on a leader")
    }
}

impl Quorum {
    /// Returns `None` if not every voting node was queried: then the views cannot decide it. A node that replaces a lost
    /// one may have its address, and both vote for a moment.
    pub(crate) fn of(views: &[View]) -> Option<Self> {
        let known: Vec<&ClusterInfo> = views
            .iter()
            .filter_map(|(_, view)| Some(&view.as_ref().ok()?.value))
            .collect();
        let newest = known.iter().max_by_key(|info| info.applied_index)?;
        let voters: BTreeSet<u64> = newest
            .members
            .iter()
            .filter_map(|member| member.voter.then_some(member.id))
            .collect();
        let voting = newest.members.iter().filter(|member| member.voter);
        // Some have not announced their address yet.
        let address = |member: &MemberInfo| match member.http.as_str() {
            "" => member.id.to_string(),
            http => http.to_owned(),
        };
        let addresses: BTreeSet<String> = voting.map(address).collect();
        if views.len() < addresses.len() {
            return None;
        }
        let mut following: BTreeMap<u64, BTreeSet<u64>> = BTreeMap::new();
        for info in known.iter().filter(|info| voters.contains(&info.id)) {
            if let Some(leader) = info.leader {
                following.entry(leader).or_default().insert(info.id);
            }
        }
        let agree = following.into_values().max_by_key(BTreeSet::len);
        let agree = agree.unwrap_or_default();
        Some(Self {
            voters: voters.len(),
            agree: agree.len(),
            majority: voters.len() / 2 + 1,
            missing: voters.difference(&agree).copied().collect(),
        })
    }

    /// The voting nodes that are not up, if without `voter` those that are up would be no majority.
    pub(crate) fn too_few_without(&self, voter: u64) -> Option<Vec<u64>> {
        let rest = self.voters - 1;
        let down = self.missing.iter().copied().filter(|id| *id != voter);
        let down: Vec<u64> = down.collect();
        (!down.is_empty() && 2 * (rest - down.len()) <= rest).then_some(down)
    }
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
        node.role.clone(),
        leader.unwrap_or_else(|| "-".to_owned()),
        node.term.to_string(),
        node.applied_index.to_string(),
        endpoint.to_string(),
    ]
}

/// The members, as listed by the node that has applied the most log entries.
fn members(views: &[View]) -> Vec<Vec<String>> {
    let known = views.iter().filter_map(|(_, view)| view.as_ref().ok());
    // The leader also knows how the others follow.
    let newest = known.max_by_key(|response| {
        let info = &response.value;
        (info.role == "leader", info.term, info.applied_index)
    });
    let mut members = newest.map_or_else(Vec::new, |response| response.value.members.clone());
    members.sort_by_key(|member| member.id);
    let row = |member: MemberInfo| {
        let voter = match (member.voter, member.wanted.as_str()) {
            (_, "leaving") => "leaving",
            (true, "learner") => "not for long",
            (true, _) => "yes",
            (false, "voter") => "joining",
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

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use evermind_client::Moment;

    use super::*;

    /// Stands for a node that knows no leader.
    const NONE: u64 = 0;

    /// The view of node `id` of three, with its leader. `None`: the node is down.
    fn view(id: u64, leader: Option<u64>) -> View {
        let endpoint: Endpoint = format!("http://n{id}:1").parse().unwrap();
        let member = |id| MemberInfo {
            id,
            voter: true,
            ..MemberInfo::default()
        };
        let down = || Error::Unreachable {
            endpoint: endpoint.to_string(),
            why: "down".to_owned(),
        };
        let view = leader.ok_or_else(down).map(|leader| Response {
            value: ClusterInfo {
                id,
                role: "follower".to_owned(),
                leader: (leader != NONE).then_some(leader),
                term: 1,
                members: (1..=3).map(member).collect(),
                applied_index: 1,
                ..ClusterInfo::default()
            },
            body: String::new(),
            sent: Moment::now(),
            received: Moment::now(),
        });
        (endpoint, view)
    }

    #[test]
    fn a_quorum_is_the_voters_that_agree_on_a_leader() {
        let agree = |leaders: [Option<u64>; 3]| {
            let views: Vec<View> = (1..).zip(leaders).map(|(id, l)| view(id, l)).collect();
            Quorum::of(&views).map(|health| health.agree)
        };
        let one = Some(1);
        assert_eq!(agree([one, one, one]), Some(3));
        assert_eq!(agree([one, one, None]), Some(2));
        assert_eq!(agree([one, Some(2), Some(NONE)]), Some(1));
        assert_eq!(agree([None, None, None]), None);
        // Only two of three were queried: the third may be up.
        assert_eq!(Quorum::of(&[view(1, one), view(2, None)]), None);
    }

    #[test]
    fn a_voter_leaves_only_if_the_others_can_do_without_it() {
        let without = |node, leaders: [Option<u64>; 3]| {
            let views: Vec<View> = (1..).zip(leaders).map(|(id, l)| view(id, l)).collect();
            Quorum::of(&views).unwrap().too_few_without(node)
        };
        let one = Some(1);
        assert_eq!(without(3, [one, one, one]), None);
        // The lost node itself can leave, another one cannot.
        assert_eq!(without(3, [one, one, None]), None);
        assert_eq!(without(2, [one, one, None]), Some(vec![3]));
    }

    #[test]
    fn a_lost_node_counts_although_its_successor_answers_at_its_address() {
        let mut views: Vec<View> = (1..=3).map(|id| view(id, Some(1))).collect();
        let lost = MemberInfo {
            id: 9,
            voter: true,
            http: "http://n3:1".to_owned(),
            ..MemberInfo::default()
        };
        for (_, view) in &mut views {
            let members = &mut view.as_mut().unwrap().value.members;
            members[2].http.clone_from(&lost.http);
            members.push(lost.clone());
        }
        let quorum = Quorum::of(&views).unwrap();
        assert_eq!((quorum.voters, quorum.agree, quorum.majority), (4, 3, 3));
        assert_eq!(quorum.missing, [9]);
    }
}
