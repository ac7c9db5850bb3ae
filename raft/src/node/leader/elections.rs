//! Runs the clock of consensus only while an election may be due.
//!
//! openraft checks for a silent leader at every tick, 25 times a second, and each tick wakes the
//! processor. A leader does not need ticks: `tasks::heartbeats` sends what it must. A follower
//! needs them only once its leader's lease runs out, or when the leader transfers its leadership.
//!
//! A node that is to lead only if no other can lets the others stand first.

use std::sync::Arc;
use std::time::Duration;

use evermind_storage::types::TypeConfig;
use openraft::alias::InstantOf;
use openraft::async_runtime::{Instant as _, WatchReceiver};
use openraft::errors::Fatal;
use openraft::{RaftState, ServerState};
use tokio::time::{Instant, sleep};

use crate::node::consensus::Raft;
use crate::node::lifecycle::config::Timing;
use crate::node::state::NodeState;

/// The ticks start this long before the first moment at which an election may begin.
const MARGIN: Duration = Duration::from_millis(50);

/// While ticks run, how often this checks whether a leader was heard.
const CHECK_EVERY: Duration = Duration::from_millis(100);

/// Returns whether this node stands for election. `open_for` is how long an election has been possible.
fn stands(preference: u8, open_for: Duration, timing: Timing) -> bool {
    preference > 0 || open_for >= 3 * timing.election_max
}

/// Runs until consensus stops. `preference` is how much this node is to lead.
pub(crate) async fn run(state: Arc<NodeState>, raft: Raft, timing: Timing, preference: u8) {
    let quiet_for = timing.silence_min().saturating_sub(MARGIN);
    let mut server_metrics = raft.server_metrics();
    // A vote without a lease: one that was read from disk, or that of a leader which transfers its
    // leadership. An election may begin at once.
    let Ok(mut without_lease) = vote_renewed_at(&raft).await else {
        return;
    };
    // Since when an election may begin.
    let mut open_since = None;
    loop {
        let (server_state, has_leader) = {
            let now = server_metrics.borrow_and_update();
            (now.state, now.current_leader.is_some())
        };
        // How long no election can be due; `None`: while this node leads.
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
        // A node to which the leader hands over stands in any case.
        raft.runtime_config()
            .elect(stands(preference, open_for, timing) && !state.is_disk_stalled());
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
            () = state.leader_transfer.notified() => match vote_renewed_at(&raft).await {
                Ok(renewed_at) => without_lease = renewed_at,
                Err(_) => return,
            },
            () = next_check => {}
        }
    }
}

/// When the vote was last granted or confirmed: openraft counts the silence of a leader from then.
async fn vote_renewed_at(raft: &Raft) -> Result<Option<InstantOf<TypeConfig>>, Fatal<TypeConfig>> {
    let renewed_at = |state: &RaftState<TypeConfig>| state.vote_last_modified();
    raft.with_raft_state(renewed_at).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_is_to_lead_last_lets_the_others_stand_first() {
        let timing = Timing::LAN;
        assert!(stands(1, Duration::ZERO, timing));
        assert!(!stands(0, 2 * timing.election_max, timing));
        assert!(stands(0, 3 * timing.election_max, timing));
    }
}
