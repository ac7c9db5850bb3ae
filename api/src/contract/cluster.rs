//! Converts the cluster status, membership changes and audit events to and from their JSON types.

use std::collections::BTreeMap;
use std::time::Duration;

use data_encoding::HEXLOWER;
use evermind_lock::audit;
use evermind_lock::command::{AuditId, NodeId};
use evermind_lock::limits::{LEASE_MS_MAX, MEMBERS_MAX};
use evermind_lock::lineage::{Ancestor, GIVEN_ANCESTORS_MAX};
use evermind_lock::member::Role;
use evermind_lock::names::NodeName;
use evermind_protocol::{
    AuditEvent, BackupStatus, Bootstrapped, ClusterIdentity, ClusterInfo, MemberInfo,
    MemberRequest, MemberState, NodeRole, PendingName, WantedRole,
};
use evermind_raft::api::{self as raft, ClusterStatus};
use evermind_raft::node::NodeMetrics;
use serde::{Deserialize, Deserializer};

use super::dates;
use super::decode::in_range;
use super::problem::Problem;
use super::query::parameter;

/// The largest node id that a request may contain.
const NODE_MAX: u64 = (1 << 53) - 1;

/// Fails unless the node id in the field `name` is absent or 1 to 2^53 - 1.
pub(crate) fn check_node(name: &str, node: Option<NodeId>) -> Result<(), Problem> {
    in_range(name, node.unwrap_or(1), 1..=NODE_MAX).map(drop)
}

/// Validates a request to change a member. Returns the target role.
pub(crate) fn member_role(request: &MemberRequest) -> Result<Role, Problem> {
    check_node("replaces", request.replaces)?;
    role(&request.role)
}

pub(crate) fn role(wanted: &WantedRole) -> Result<Role, Problem> {
    match wanted {
        WantedRole::Voter => Ok(Role::Voter),
        WantedRole::Learner => Ok(Role::Learner),
        WantedRole::Leaving => Ok(Role::Leaving),
        WantedRole::Other(_) => Err(Problem::invalid("role must be voter, learner or leaving")),
    }
}

pub(crate) fn wanted_role(role: Role) -> WantedRole {
    match role {
        Role::Voter => WantedRole::Voter,
        Role::Learner => WantedRole::Learner,
        Role::Leaving => WantedRole::Leaving,
    }
}

/// The query of a read of the cluster status. Other parameters have always been ignored.
#[derive(Deserialize)]
pub(crate) struct StatusQuery {
    #[serde(default)]
    pub(crate) probe: bool,
    #[serde(default)]
    pub(crate) commit: bool,
}

/// The query of a request to raise the cluster version.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct UpgradeQuery {
    #[serde(default, deserialize_with = "boolean")]
    pub(crate) force: bool,
}

fn boolean<'de, D: Deserializer<'de>>(input: D) -> Result<bool, D::Error> {
    parameter(input, "true or false", |text| text.parse().ok())
}

/// The query of a bootstrap request.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct BootstrapQuery {
    /// The peer addresses of the initial members.
    #[serde(deserialize_with = "addresses")]
    pub(crate) members: Vec<String>,
    #[serde(default, rename = "holdOff", deserialize_with = "hold_off")]
    pub(crate) hold_off_ms: Option<u64>,
    #[serde(default, deserialize_with = "ancestors::<_, false>")]
    pub(crate) ancestors: Vec<Ancestor>,
    #[serde(default, deserialize_with = "ancestors::<_, true>")]
    pub(crate) supersede: Vec<Ancestor>,
}

fn ancestors<'de, D: Deserializer<'de>, const IS_NAMED: bool>(
    input: D,
) -> Result<Vec<Ancestor>, D::Error> {
    let expected = format!("1 to {GIVEN_ANCESTORS_MAX} cluster ids, separated by commas");
    let ancestor = |text: &str| {
        let ClusterIdentity { id, first_token } = text.parse().ok()?;
        Some(Ancestor {
            id,
            first_token,
            is_named: IS_NAMED,
        })
    };
    parameter(input, &expected, |text| {
        let all: Vec<_> = text.split(',').map(ancestor).collect::<Option<_>>()?;
        (all.len() <= GIVEN_ANCESTORS_MAX).then_some(all)
    })
}

fn addresses<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<String>, D::Error> {
    let expected = format!("1 to {MEMBERS_MAX} addresses HOST:PORT, separated by commas");
    parameter(input, &expected, |text| {
        let is_address = |one: &str| !one.is_empty() && one.bytes().all(|b| b.is_ascii_graphic());
        let is_valid = text.split(',').all(is_address) && text.split(',').count() <= MEMBERS_MAX;
        is_valid.then(|| text.split(',').map(str::to_owned).collect())
    })
}

fn hold_off<'de, D: Deserializer<'de>>(input: D) -> Result<Option<u64>, D::Error> {
    let expected = format!("a whole number from 0 to {LEASE_MS_MAX}");
    let parse = |text: &str| text.parse().ok().filter(|ms| *ms <= LEASE_MS_MAX);
    parameter(input, &expected, parse).map(Some)
}

pub(crate) fn bootstrapped(cluster: [u8; 16]) -> Bootstrapped {
    Bootstrapped {
        cluster_id: short_id(cluster),
    }
}

fn short_id(cluster: [u8; 16]) -> String {
    HEXLOWER.encode(&cluster[..4])
}

fn name_of(member: &raft::MemberStatus) -> String {
    let name = member.name.as_ref();
    name.map_or_default(ToString::to_string)
}

fn pending_name((name, role): &(NodeName, Role)) -> PendingName {
    PendingName {
        name: name.to_string(),
        wanted: wanted_role(*role),
    }
}

/// Returns the name and the id of a node for a message, as [`MemberInfo::label`] does.
pub(crate) fn label(status: &ClusterStatus, id: NodeId) -> String {
    let member = status.members.iter().find(|member| member.id == id);
    let named = MemberInfo {
        id,
        name: member.map_or_default(name_of),
        ..MemberInfo::default()
    };
    named.label()
}

fn member_state(state: raft::MemberState) -> MemberState {
    match state {
        raft::MemberState::Healthy => MemberState::Healthy,
        raft::MemberState::Unreachable => MemberState::Unreachable,
        raft::MemberState::DiskStalled => MemberState::DiskStalled,
        raft::MemberState::NoLeader => MemberState::NoLeader,
        raft::MemberState::Lagging => MemberState::Lagging,
        raft::MemberState::Starting => MemberState::Starting,
        raft::MemberState::WritesStalled => MemberState::WritesStalled,
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

pub(crate) fn cluster_info(
    status: &ClusterStatus,
    metrics: &NodeMetrics,
    cluster: [u8; 16],
    backups: BackupStatus,
    disk_free_bytes: Option<u64>,
) -> ClusterInfo {
    let members = status.members.iter().map(|member| MemberInfo {
        id: member.id,
        name: name_of(member),
        http: member.http.clone(),
        peer: member.peer.clone(),
        voter: member.voter,
        wanted: member.wanted.map_or(WantedRole::Voter, wanted_role),
        region: member.region.clone(),
        version: member.version.clone(),
        max_cluster_version: member.cluster_version,
        lag: member.lag,
        reachable: None,
        silence_ms: member.silence.map(millis),
        stable_in_ms: member.stable_in.map(millis),
        flapping: member.is_flapping,
        lag_ms: member.lag_time.map(millis),
        round_trip_ms: metrics.round_trips.get(&member.id).copied().map(millis),
        state: member.state.map_or(MemberState::Unknown, member_state),
    });
    ClusterInfo {
        id: status.id,
        cluster_id: short_id(cluster),
        role: match status.role {
            raft::Role::Leader => NodeRole::Leader,
            raft::Role::Follower => NodeRole::Follower,
            raft::Role::Learner => NodeRole::Learner,
            raft::Role::Candidate => NodeRole::Candidate,
        },
        leader: status.leader,
        term: status.term,
        members: members.collect(),
        pending_names: status.pending.iter().map(pending_name).collect(),
        voter_sets: status.voter_sets.clone(),
        ancestors: status
            .ancestors
            .iter()
            .map(|id| format!("{id:08x}"))
            .collect(),
        applied_index: status.applied_index,
        global_prefix: status.global_prefix.clone(),
        cluster_version: status.cluster_version,
        joint: status.joint,
        healthy: status.is_healthy(),
        failure_tolerance: status.failure_tolerance(),
        election_timeout_ms: u64::try_from(status.election_timeout.as_millis()).unwrap_or(u64::MAX),
        disk_stalled: status.disk_stalled,
        disk_sync_ms: millis(metrics.recent_sync),
        disk_free_bytes,
        scheduling_delay_ms: millis(metrics.scheduling_delay),
        identity: None,
        committed: None,
        backups: Some(backups),
        failing_trust_rules: 0,
        failing_issuers: Vec::new(),
        refused_script_age_ms: None,
        date_ms: status.date_ms,
        hold_off_ms: millis(status.hold_off),
    }
}

/// Adds the states that the members reported to a probe.
pub(crate) fn add_probes(info: &mut ClusterInfo, states: &BTreeMap<NodeId, raft::MemberState>) {
    let mut voters = 0;
    let mut healthy_voters = 0;
    for member in &mut info.members {
        let probed = states.get(&member.id).copied();
        member.reachable = Some(probed != Some(raft::MemberState::Unreachable));
        // A leader also knows about a lag that the member cannot see.
        if let Some(probed) = probed.filter(|_| !member.state.is_unhealthy()) {
            member.state = member_state(probed);
        }
        voters += u64::from(member.voter);
        if member.state.is_unhealthy() {
            info.healthy = Some(false);
        } else {
            healthy_voters += u64::from(member.voter);
        }
    }
    let spare = u64::saturating_sub(healthy_voters, voters / 2 + 1);
    info.failure_tolerance = Some(if info.joint { 0 } else { spare });
}

pub(crate) fn audit_event((AuditId(id), event): &(AuditId, audit::AuditEvent)) -> AuditEvent {
    let entry = &event.entry;
    AuditEvent {
        id: *id,
        time: dates::format(event.at_ms),
        by: entry.by.to_string(),
        address: entry.address.to_string(),
        request_id: entry.request.to_string(),
        action: entry.action.to_string(),
        identity: None,
        details: entry.details.to_string(),
        outcome: event.outcome.as_ref().map(ToString::to_string),
    }
}
