//! Interprets the status responses of several nodes. Each node reports its own view of the cluster,
//! and the views can disagree, for example during an election.

mod query;

use std::collections::BTreeSet;
use std::time::Duration;

use evermind_client::{ClusterInfo, Endpoint, Error, MemberInfo, MemberState, NodeRole, Response};
use evermind_process::exit::{Failure, UNAVAILABLE};
use evermind_raft::api::FLAP_WINDOW;

pub(crate) use self::query::query_all;

/// The response timeout of a status query.
pub(super) const QUERY_TIMEOUT: Duration = Duration::from_secs(3);

/// The address of a node, with its status response or the error of the query.
pub(crate) type View = (Endpoint, Result<Response<ClusterInfo>, Error>);

/// Returns the status of each node that has responded.
pub(crate) fn statuses(views: &[View]) -> impl Iterator<Item = &ClusterInfo> + Clone {
    views
        .iter()
        .filter_map(|(_, view)| Some(&view.as_ref().ok()?.value))
}

/// Returns the leader's response, unless another node reports a higher term.
pub(crate) fn of_leader(views: &[View]) -> Option<&Response<ClusterInfo>> {
    let term = statuses(views).map(|info| info.term).max()?;
    let mut responses = views.iter().filter_map(|(_, view)| view.as_ref().ok());
    responses.find(|Response { value: info, .. }| {
        info.role == NodeRole::Leader && info.leader == Some(info.id) && info.term == term
    })
}

/// Returns the leader's status, or else the most recent one. Only the leader reports lag.
pub(crate) fn freshest_status(views: &[View]) -> Option<&ClusterInfo> {
    let leader = of_leader(views).map(|response| &response.value);
    leader.or_else(|| statuses(views).max_by_key(|info| info.applied_index))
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
    let own = statuses(views).filter(|info| info.id == id);
    let leader = of_leader(views).map(|response| &response.value);
    let reports = own.chain(leader).flat_map(|info| &info.members);
    let mut states = reports
        .filter(|member| member.id == id)
        .map(|member| &member.state);
    states.find(|state| state.is_unhealthy())
}

/// Returns a suffix for a message, such as ` (disk stalled)`, if the member `id` runs but is not healthy.
pub(super) fn unhealthy_suffix(views: &[View], id: u64) -> String {
    let state = unhealthy_state(views, id).filter(|state| **state != MemberState::Unreachable);
    // A node may serve clients although its disk cannot, for example, read the log for a follower.
    // Its state is then healthy, and only `disk_stalled` shows the fault.
    let is_stalled = statuses(views).any(|info| info.id == id && info.disk_stalled);
    let state = state.or(is_stalled.then_some(&MemberState::DiskStalled));
    state.map_or_else(String::new, |state| {
        format!(" ({})", state.as_str().replace('_', " "))
    })
}

/// Returns `member` as it describes itself, if it has responded. The record of the other nodes is
/// out of date if it was restarted with another binary, and has not connected since.
pub(crate) fn self_report<'a>(views: &'a [View], member: &'a MemberInfo) -> &'a MemberInfo {
    let own = statuses(views).filter(|info| info.id == member.id);
    let mut reports = own.flat_map(|info| &info.members);
    let report = reports.find(|report| report.id == member.id && !report.version.is_empty());
    report.unwrap_or(member)
}

/// Returns the name and the id of a node for a message.
pub(crate) fn label(views: &[View], id: u64) -> String {
    freshest_status(views).map_or_else(|| format!("node {id}"), |info| info.label_of(id))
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
    if statuses(views).any(|info| info.leader.is_some()) {
        return "the leader did not respond at the given URLs".to_owned();
    }
    match views.iter().find_map(problem) {
        Some(problem) if statuses(views).next().is_none() => {
            format!("no node responded: {problem}")
        }
        _ => "the cluster has no leader".to_owned(),
    }
}

/// Returns a message for each node that reports its own disk as stalled.
pub(crate) fn stalled_disk_messages(views: &[View]) -> Vec<String> {
    let message = |info: &ClusterInfo| {
        let own = info.members.iter().find(|member| member.id == info.id);
        let name = own.filter(|own| !own.name.is_empty());
        let name = name.map_or_default(|own| format!("{}: ", own.name));
        format!("{name}the disk of node {} is stalled", info.id)
    };
    let nodes = statuses(views).filter(|info| info.disk_stalled);
    let messages: BTreeSet<_> = nodes.map(message).collect();
    messages.into_iter().collect()
}

/// Returns a message for each member that the leader has seen fail again and again.
pub(crate) fn flapping(views: &[View]) -> impl Iterator<Item = String> {
    let members = of_leader(views)
        .into_iter()
        .flat_map(|leader| &leader.value.members);
    let minutes = FLAP_WINDOW.as_secs() / 60;
    members.filter(|member| member.flapping).map(move |member| {
        format!(
            "{} is flapping: it has failed or restarted at least twice in the last {minutes} minutes",
            member.label()
        )
    })
}

/// Returns an error if the nodes that have responded belong to different clusters.
pub(crate) fn mixed_clusters_error(views: &[View]) -> Option<Failure> {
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
