//! Queries the nodes for their views of the cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use evermind_client::{
    Client, ClusterInfo, Endpoint, Error, MemberInfo, MemberState, NodeRole, Response,
};
use evermind_process::exit::{Failure, UNAVAILABLE};
use futures_util::future::join_all;
use tokio::time::{Instant, timeout};

/// Maximum status queries per address when searching for the leader. Through a load balancer that
/// picks one of 5 nodes at random, 32 queries reach the leader with a probability above 99.9 %.
const ATTEMPTS_MAX: usize = 32;
/// An address is assumed not to be a load balancer after this many responses from the same node.
const SAME_NODE_MAX: usize = 8;
/// Bounds the search for more nodes behind a load balancer, which may never route to some of them.
const SEARCH_TIME: Duration = Duration::from_secs(2);

/// The response timeout of a status query.
pub(super) const QUERY_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) type View = (Endpoint, Result<Response<ClusterInfo>, Error>);

/// Fetches the cluster status from every address concurrently, so that timeouts do not add up.
///
/// If there are fewer addresses than members, or no leader responds, an address may be a load
/// balancer, and is queried repeatedly to reach more nodes. Addresses that the nodes advertise are
/// not used, because credentials must go only to addresses that the user gave.
pub(crate) async fn query_all(client: &Client, is_operator: bool) -> Vec<View> {
    let query = async |endpoint: &Endpoint| {
        let view = if is_operator {
            client.cluster_as_operator(endpoint).await
        } else {
            client.cluster(endpoint).await
        };
        (endpoint.clone(), view)
    };
    let began = Instant::now();
    let mut views = join_all(client.endpoints().iter().map(&query)).await;
    // A restored cluster has one member, and may share its address with the old cluster.
    let members = known(&views)
        .map(|info| info.members.len())
        .fold(2, usize::max);
    let are_too_few = views.len() < members;
    if !are_too_few && of_leader(&views).is_some() {
        return views;
    }
    // A dead backend fails fast, so retry it. Do not wait twice for an address that timed out.
    let retries_failures = are_too_few && began.elapsed() < SEARCH_TIME;
    let suspects = views.iter().filter(|(_, view)| match view {
        Ok(_) => true,
        Err(error) => retries_failures && !matches!(error, Error::Refused(_)),
    });
    let suspects: Vec<_> = suspects.map(|(endpoint, _)| endpoint.clone()).collect();
    let search = async {
        for endpoint in suspects {
            let mut is_one_node = true;
            for attempt in 1..ATTEMPTS_MAX {
                if attempt >= SAME_NODE_MAX && (is_one_node || of_leader(&views).is_some()) {
                    break;
                }
                let view = query(&endpoint).await;
                let Ok(Response { value: new, .. }) = &view.1 else {
                    continue;
                };
                views.retain(|(other, view)| *other != endpoint || view.is_ok());
                if !known(&views).any(|old| old.id == new.id && old.cluster_id == new.cluster_id) {
                    is_one_node = false;
                    views.push(view);
                }
            }
        }
    };
    // On timeout, return the views collected so far.
    let _ = timeout(SEARCH_TIME, search).await;
    views
}

pub(crate) fn known(views: &[View]) -> impl Iterator<Item = &ClusterInfo> + Clone {
    views
        .iter()
        .filter_map(|(_, view)| Some(&view.as_ref().ok()?.value))
}

/// Returns the leader's response, unless another node reports a higher term.
pub(crate) fn of_leader(views: &[View]) -> Option<&Response<ClusterInfo>> {
    let term = known(views).map(|info| info.term).max()?;
    let mut responses = views.iter().filter_map(|(_, view)| view.as_ref().ok());
    responses.find(|Response { value: info, .. }| {
        info.role == NodeRole::Leader && info.leader == Some(info.id) && info.term == term
    })
}

/// Returns the leader's status, or else the most recent one. Only the leader reports lag.
pub(crate) fn best(views: &[View]) -> Option<&ClusterInfo> {
    let leader = of_leader(views).map(|response| &response.value);
    leader.or_else(|| known(views).max_by_key(|info| info.applied_index))
}

/// Returns the leader that the node of `own` follows. A node that its peers refuse, or that cannot
/// respond to them, may still report its last leader, so the other responses must confirm it.
pub(super) fn followed(views: &[View], own: &ClusterInfo) -> Option<u64> {
    let is_outdated = of_leader(views).is_some_and(|leader| own.term < leader.value.term);
    own.leader
        .filter(|_| !is_outdated && unhealthy_state(views, own.id).is_none())
}

/// Returns the state of the member `id` if it is not healthy according to itself or to the leader.
pub(crate) fn unhealthy_state(views: &[View], id: u64) -> Option<&MemberState> {
    let own = known(views).filter(|info| info.id == id);
    let leader = of_leader(views).map(|response| &response.value);
    let reports = own.chain(leader).flat_map(|info| &info.members);
    let mut states = reports
        .filter(|member| member.id == id)
        .map(|member| &member.state);
    states.find(|state| state.is_unhealthy())
}

/// Returns a suffix for a message, such as ` (disk stalled)`, if the member `id` runs but is not healthy.
pub(super) fn cause(views: &[View], id: u64) -> String {
    let state = unhealthy_state(views, id).filter(|state| **state != MemberState::Unreachable);
    state.map_or_else(String::new, |state| {
        format!(" ({})", state.as_str().replace('_', " "))
    })
}

/// Returns `member` as it describes itself, if it has responded. The record of the other nodes is
/// out of date if it was restarted with another binary, and has not connected since.
pub(crate) fn self_report<'a>(views: &'a [View], member: &'a MemberInfo) -> &'a MemberInfo {
    let own = known(views).filter(|info| info.id == member.id);
    let mut reports = own.flat_map(|info| &info.members);
    let report = reports.find(|report| report.id == member.id && !report.version.is_empty());
    report.unwrap_or(member)
}

/// Returns the name and the id of a node for a message.
pub(crate) fn label(views: &[View], id: u64) -> String {
    best(views).map_or_else(|| format!("node {id}"), |info| info.label_of(id))
}

/// Describes why an address has returned no status.
pub(super) fn problem((endpoint, view): &View) -> Option<String> {
    Some(match view.as_ref().err()? {
        Error::Unreachable { why, .. } => format!("{endpoint}: {why}"),
        error => format!("{endpoint}: {error}"),
    })
}

/// Describes why [`of_leader`] has found no response.
pub(super) fn why_no_leader(views: &[View]) -> String {
    if known(views).any(|info| info.leader.is_some()) {
        return "the leader did not respond at the given URLs".to_owned();
    }
    match views.iter().find_map(problem) {
        Some(problem) if known(views).next().is_none() => format!("no node responded: {problem}"),
        _ => "the cluster has no leader".to_owned(),
    }
}

pub(crate) fn stalled(views: &[View]) -> Vec<String> {
    let message = |info: &ClusterInfo| {
        let own = info.members.iter().find(|member| member.id == info.id);
        let name = own.filter(|own| !own.name.is_empty());
        let name = name
            .map(|own| format!("{}: ", own.name))
            .unwrap_or_default();
        format!("{name}the disk of node {} is stalled", info.id)
    };
    let nodes = known(views).filter(|info| info.disk_stalled);
    let messages: BTreeSet<_> = nodes.map(message).collect();
    messages.into_iter().collect()
}

pub(crate) fn mixed(views: &[View]) -> Option<Failure> {
    let nodes = views
        .iter()
        .filter_map(|(endpoint, view)| Some((endpoint, &view.as_ref().ok()?.value)));
    nodes.clone().find_map(|(here, one)| {
        let (there, other) = nodes.clone().find(|(_, other)| one.cluster_id != other.cluster_id)?;
        let failure = Failure::new(format!(
            "the addresses belong to different clusters: {} at {here}, and {} at {there}",
            one.label_of(one.id),
            other.label_of(other.id)
        ));
        let hint = "both clusters could grant the same lock at once. After a restore or a recovery, stop the \
            nodes of the old cluster; otherwise correct --url or EVERMIND_BASE_URL";
        Some(failure.hint(hint).code(UNAVAILABLE))
    })
}
