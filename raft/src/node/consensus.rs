//! openraft's configuration, and the first entry of a new cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use evermind_lock::command::NodeId;
use evermind_storage::state_machine::StateMachine;
use evermind_storage::types::TypeConfig;
use openraft::errors::{InitializeError, RaftError};
use openraft::{Config, ConfigError, EmptyNode, SnapshotPolicy};

use super::config::{StartError, Timing};

pub(crate) type Raft = openraft::Raft<TypeConfig, StateMachine>;

/// Builds openraft's configuration. Architecture decision record (ADR) 1 explains the values.
pub(super) fn config(timing: Timing, entries_kept: u64) -> Result<Config, ConfigError> {
    let config = Config {
        cluster_name: "evermind".to_owned(),
        // `leader::heartbeats` sends the heartbeats. This value sets only their timeout.
        heartbeat_interval: millis(timing.election_min).saturating_sub(1),
        enable_heartbeat: false,
        enable_tick: false,
        election_timeout_min: millis(timing.election_min),
        election_timeout_max: millis(timing.election_max),
        // A candidate that cannot win does not raise the term (Raft thesis, section 9.6).
        enable_pre_vote: Some(true),
        // A restarted leader does not campaign at once: `leader::elections` decides whether it may.
        enable_leader_restore: Some(false),
        allow_log_reversion: Some(false),
        // A leader without a quorum pauses its heartbeats periodically. Otherwise a one-way
        // partition would prevent elections for ever.
        quorum_loss_probe_interval: Some(3 * millis(timing.election_max)),
        max_payload_entries: 2048,
        // `tasks::compaction` requests snapshots by the size of the log.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: entries_kept,
        purge_batch_size: entries_kept.clamp(1, 10_000),
        replication_lag_threshold: 1_000_000,
        // A snapshot is limited by its progress instead: see `PeerConfig::snapshot_idle`.
        install_snapshot_timeout: 60_000,
        ..Config::default()
    };
    config.validate()
}

/// Returns `true` if `nodes` include a majority of each set of voters: two during joint consensus.
pub(super) fn is_quorum(voter_sets: &[BTreeSet<NodeId>], nodes: &BTreeSet<NodeId>) -> bool {
    voter_sets
        .iter()
        .all(|voters| 2 * voters.intersection(nodes).count() > voters.len())
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Writes the first entry of a new cluster, its membership, and waits until it is durable. Only the
/// bootstrapping node calls this. Idempotent.
pub(super) async fn initialize(
    raft: &Raft,
    initial_members: BTreeSet<NodeId>,
) -> Result<(), StartError> {
    #[allow(
        clippy::zero_sized_map_values,
        reason = "openraft's type: members are known by id alone"
    )]
    let members: BTreeMap<_, _> = initial_members
        .into_iter()
        .map(|node| (node, EmptyNode::default()))
        .collect();
    match raft.initialize(members).await {
        Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
        Err(error) => Err(StartError::Consensus(error.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::PeerConfig;

    #[test]
    fn the_times_of_each_profile_fit_together() {
        for (timing, round_trip_ms) in [(Timing::LAN, 5), (Timing::WAN, 150)] {
            let round_trip = Duration::from_millis(round_trip_ms);
            let name = timing.profile;
            let config = config(timing, 10_000).unwrap_or_else(|error| panic!("{name}: {error}"));
            // openraft's heartbeat timeout.
            assert!(3 * timing.election_min / 4 > 2 * round_trip, "{name}");
            assert!(
                timing.heartbeat < timing.silence_min() / 2,
                "{name}: one lost heartbeat elects"
            );
            // The longest normal election: the lease, a timeout, a pre-vote, a vote, and an entry.
            let election = 2 * timing.election_max + 3 * round_trip;
            assert!(
                election < timing.leader_contact_timeout,
                "{name}: an election refuses requests"
            );
            assert!(election < timing.failover, "{name}");
            let probe = config.quorum_loss_probe_interval.map(Duration::from_millis);
            assert!(
                probe.is_some_and(|probe| probe < timing.leader_contact_timeout),
                "{name}"
            );
            assert!(
                timing.leader_contact_timeout < timing.node_failure_timeout,
                "{name}: it serves clients that are skipped"
            );
            // To connect takes five round trips at most, and one more if a packet is lost.
            assert!(6 * round_trip < timing.peers.dial, "{name}");
            assert_eq!(
                timing.peers.forward_idle,
                PeerConfig::LAN.forward_idle,
                "{name}"
            );
        }
    }
}
