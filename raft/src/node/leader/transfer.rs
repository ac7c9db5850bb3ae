//! Leadership transfer (Raft thesis, section 3.10).

use std::cmp::Reverse;
use std::time::Duration;

use evermind_lock::command::NodeId;
use evermind_storage::types::TypeConfig;
use openraft::async_runtime::WatchReceiver;
use openraft::{Instant as _, RaftMetrics, ServerState};
use tokio::time::Instant;

use crate::api::MemberState;
use crate::node::consensus::Raft;
use crate::node::shared::{Leadership, PeerDirectory, Preferences};

/// Bounds the wait for the next leader. It outlasts an election with the default timing.
pub(crate) const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3);

/// Transfers leadership to `to`, or else to the best other voter, if any. Fails if `to` is not a
/// voter or the target is not elected within 3 s.
pub(crate) async fn transfer(
    raft: &Raft,
    leadership: &Leadership,
    directory: &PeerDirectory,
    to: Option<NodeId>,
) -> Result<(), String> {
    let requested = to;
    let metrics = raft.metrics();
    let me = metrics.borrow_watched().id;
    let term = metrics.borrow_watched().current_term;
    // A successor must acknowledge a heartbeat within the leader's lease, because a transfer to a
    // failed node would interrupt writes.
    let lease = Duration::from_millis(raft.config().election_timeout_max);
    let mut fit = successors(
        &metrics.borrow_watched(),
        leadership,
        &directory.preferences.borrow(),
        lease,
    );
    let declines = |node: &NodeId| leadership.health.declines_leadership(*node);
    fit.sort_by_key(declines);
    let to = match to {
        None => match fit.first() {
            None => return Ok(()),
            Some(longest) => *longest,
        },
        Some(to) if declines(&to) => {
            return Err(format!(
                "node {to} recently committed nothing as the leader; try again in a few minutes"
            ));
        }
        Some(to) if to == me || fit.contains(&to) => to,
        Some(to) => {
            return Err(format!(
                "node {to} is not a voter, or this node is not the leader"
            ));
        }
    };
    if to == me {
        return Ok(());
    }
    let _in_progress = directory.transfers.subscribe();
    if requested.is_some() {
        check_responds(raft, to, lease).await?;
    }
    tracing::info!(to, "transferring leadership");
    leadership.liveness.record_resignation(term, Instant::now());
    let triggered = raft.trigger().transfer_leader(to).await;
    triggered.map_err(|error| error.to_string())?;
    let is_moved =
        |now: &RaftMetrics<TypeConfig>| now.current_leader.is_some_and(|leader| leader != me);
    let wait = raft.wait(Some(TRANSFER_TIMEOUT));
    let moved = wait.metrics(is_moved, "another node leads").await;
    let moved =
        moved.map_err(|_| format!("node {to} was not elected within {TRANSFER_TIMEOUT:?}"))?;
    match moved.current_leader {
        Some(other) if requested.is_some_and(|requested| requested != other) => {
            Err(format!("node {other} was elected instead of node {to}"))
        }
        _ => Ok(()),
    }
}

/// Fails unless `node` acknowledges a new heartbeat. A transfer cannot be cancelled, so one to a
/// dead node would leave the cluster without a leader until an election.
async fn check_responds(raft: &Raft, node: NodeId, timeout: Duration) -> Result<(), String> {
    let began = Instant::now();
    let _ = raft.trigger().heartbeat().await;
    let wait = raft.wait(Some(timeout));
    let responded = wait.metrics(
        |now| silence(now, node) <= began.elapsed(),
        "the target responds",
    );
    responded
        .await
        .map(drop)
        .map_err(|_| format!("node {node} does not respond"))
}

/// Returns the age of the last heartbeat that `node` has acknowledged to this leader.
pub(super) fn silence(now: &RaftMetrics<TypeConfig>, node: NodeId) -> Duration {
    let sent = now
        .heartbeat
        .as_ref()
        .and_then(|all| all.get(&node)?.as_ref());
    sent.map_or(Duration::MAX, |sent| sent.elapsed())
}

/// Returns the other voters, with the best successor first. Empty unless this node is the leader.
fn successors(
    now: &RaftMetrics<TypeConfig>,
    leadership: &Leadership,
    preferences: &Preferences,
    lease: Duration,
) -> Vec<NodeId> {
    if now.state != ServerState::Leader {
        return Vec::new();
    }
    let voters: Vec<_> = now.membership_config.membership().voter_ids().collect();
    let others = now.replication.iter().flatten();
    let others = others.filter(|(id, _)| **id != now.id && voters.contains(id));
    let health = &leadership.health;
    let candidates = others.map(|(id, matching)| {
        let matching = matching.as_ref().map(|log_id| log_id.index);
        let lag = health
            .entry_ages
            .lock()
            .lag(matching.unwrap_or(0), Instant::now());
        Successor {
            id: *id,
            responds: silence(now, *id) < lease
                && health.reported(*id) != Some(MemberState::DiskStalled)
                && !health.is_disk_impaired(*id),
            keeps_up: lag < lease,
            wants_to_lead: preferences.of(*id) > 0,
            matching,
        }
    });
    ranked(candidates.collect())
}

#[derive(Debug, Clone, Copy)]
struct Successor {
    id: NodeId,
    /// True if the voter answers heartbeats, and its disk is neither stalled nor impaired.
    responds: bool,
    /// True if the voter can have the whole log before the transfer times out.
    keeps_up: bool,
    /// False if the voter has the leader priority 0.
    wants_to_lead: bool,
    /// The index of the last entry that the voter has stored.
    matching: Option<u64>,
}

/// Sorts by the length of the log. A voter with the priority 0 comes after the others that keep up,
/// but before one that lags, because a transfer to that one would fail, and interrupt the writes.
fn ranked(mut voters: Vec<Successor>) -> Vec<NodeId> {
    voters.sort_by_key(|voter| {
        let is_preferred = voter.wants_to_lead && voter.keeps_up;
        Reverse((
            voter.responds,
            is_preferred,
            voter.matching,
            voter.wants_to_lead,
            voter.id,
        ))
    });
    voters.into_iter().map(|voter| voter.id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_voter_with_priority_0_succeeds_only_if_the_other_cannot() {
        let other = Successor {
            id: 2,
            responds: true,
            keeps_up: true,
            wants_to_lead: true,
            matching: Some(90),
        };
        let reluctant = Successor {
            id: 3,
            wants_to_lead: false,
            matching: Some(100),
            ..other
        };
        let best = |other| ranked(vec![reluctant, other])[0];
        assert_eq!(best(other), 2);
        assert_eq!(
            best(Successor {
                keeps_up: false,
                ..other
            }),
            3
        );
        assert_eq!(
            best(Successor {
                responds: false,
                ..other
            }),
            3
        );
    }
}
