//! Enables openraft's ticks only while an election may be due.
//!
//! openraft checks for a silent leader 25 times a second, and each tick wakes the CPU. A leader
//! needs no ticks, because `leader::heartbeats` sends its heartbeats. A follower needs them only
//! when the leader's lease expires, or during a leadership transfer.
//!
//! A node with leader priority 0 delays its candidacy, so that the others campaign first.

use std::sync::Arc;
use std::time::Duration;

use evermind_storage::types::TypeConfig;
use openraft::alias::InstantOf;
use openraft::async_runtime::{Instant as _, WatchReceiver};
use openraft::errors::Fatal;
use openraft::{RaftState, ServerState};
use tokio::time::{Instant, sleep};

use crate::node::config::Timing;
use crate::node::consensus::Raft;
use crate::node::shared::Leadership;

/// openraft's election timer is enabled this long before the election timeout can expire.
const MARGIN: Duration = Duration::from_millis(50);

const CHECK_EVERY: Duration = Duration::from_millis(100);

/// Returns `true` if this node may start an election. A node with leader priority (`preference`) 0
/// waits until `open_for`, the time without a leader, reaches three election timeouts.
fn may_campaign(preference: u8, open_for: Duration, timing: Timing) -> bool {
    preference > 0 || open_for >= 3 * timing.election_max
}

/// Enables openraft's election timer only when the leader may have failed, to avoid idle wake-ups.
/// `preference` is this node's leader priority.
pub(crate) async fn run(leadership: Arc<Leadership>, raft: Raft, timing: Timing, preference: u8) {
    let quiet_for = timing.silence_min().saturating_sub(MARGIN);
    let mut server_metrics = raft.server_metrics();
    // A vote has no leader lease if it was read from disk, or during a leadership transfer. An
    // election may then start immediately.
    let Ok(mut without_lease) = vote_renewed_at(&raft).await else {
        return;
    };
    let mut open_since = None;
    loop {
        let (server_state, has_leader) = {
            let now = server_metrics.borrow_and_update();
            (now.state, now.current_leader.is_some())
        };
        // Time until an election can be due; `None` while this node is the leader.
        let quiet = match server_state {
            ServerState::Leader => None,
            ServerState::Follower | ServerState::Learner if has_leader => {
                let Ok(renewed_at) = vote_renewed_at(&raft).await else {
                    return;
                };
                let lease = renewed_at.filter(|_| renewed_at != without_lease);
                Some(lease.map_or(Duration::ZERO, |renewed_at| {
                    quiet_for.saturating_sub(renewed_at.elapsed())
                }))
            }
            _ => Some(Duration::ZERO),
        };
        let is_open = quiet == Some(Duration::ZERO);
        open_since = is_open.then(|| open_since.unwrap_or_else(Instant::now));
        let open_for = open_since.map_or(Duration::ZERO, |since| since.elapsed());
        // The target of a leadership transfer campaigns regardless of this setting.
        raft.runtime_config()
            .elect(may_campaign(preference, open_for, timing) && !leadership.is_disk_stalled());
        raft.runtime_config().tick(is_open);
        let next_check = async {
            match quiet {
                None => std::future::pending().await,
                Some(quiet) if quiet.is_zero() => sleep(CHECK_EVERY).await,
                Some(quiet) => sleep(quiet).await,
            }
        };
        tokio::select! {
            changed = server_metrics.changed() => if changed.is_err() {
                return;
            },
            () = leadership.transfer.notified() => match vote_renewed_at(&raft).await {
                Ok(renewed_at) => without_lease = renewed_at,
                Err(_) => return,
            },
            () = next_check => {}
        }
    }
}

/// Returns the time at which this node's election timeout was last reset by a vote or a heartbeat.
async fn vote_renewed_at(raft: &Raft) -> Result<Option<InstantOf<TypeConfig>>, Fatal<TypeConfig>> {
    let renewed_at = |state: &RaftState<TypeConfig>| state.vote_last_modified();
    raft.with_raft_state(renewed_at).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_with_priority_0_lets_the_others_campaign_first() {
        let timing = Timing::LAN;
        assert!(may_campaign(1, Duration::ZERO, timing));
        assert!(!may_campaign(0, 2 * timing.election_max, timing));
        assert!(may_campaign(0, 3 * timing.election_max, timing));
    }
}
