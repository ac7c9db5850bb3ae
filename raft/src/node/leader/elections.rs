//! Decides whether this node may start an election.
//!
//! A node that is stopping, or has a stalled disk, never campaigns. A node with leader priority 0
//! delays its candidacy, so that the others campaign first. The target of a leadership transfer
//! campaigns regardless.

use std::sync::Arc;
use std::time::Duration;

use evermind_storage::types::TypeConfig;
use openraft::async_runtime::Instant as _;
use openraft::errors::Fatal;
use openraft::{RaftState, ServerState};
use tokio::time::sleep;

use crate::node::config::Timing;
use crate::node::consensus::Raft;
use crate::node::shared::Leadership;

/// The interval at which a node with leader priority 0 that may campaign checks for a new leader.
const CHECK_EVERY: Duration = Duration::from_millis(100);

/// Enables and disables openraft's election timer until Raft stops. `preference` is this node's
/// leader priority.
pub(crate) async fn run(leadership: Arc<Leadership>, raft: Raft, timing: Timing, preference: u8) {
    let mut disk_stalled = leadership.disk_stalled.subscribe();
    let mut stopping = leadership.stopping.subscribe();
    loop {
        let delay = match preference {
            0 => remaining_delay(&raft, timing).await,
            _ => Ok(Duration::ZERO),
        };
        let Ok(delay) = delay else {
            return;
        };
        let is_fit = !*disk_stalled.borrow_and_update() && !*stopping.borrow_and_update();
        raft.runtime_config().elect(is_fit && delay.is_zero());
        tokio::select! {
            biased;
            _ = disk_stalled.changed() => {}
            _ = stopping.changed() => {}
            () = sleep(delay.max(CHECK_EVERY)), if preference == 0 => {}
        }
    }
}

/// Returns the time until a node with leader priority 0 may campaign, unless it hears from a leader
/// or grants a vote. That is three election timeouts after the other nodes may.
async fn remaining_delay(raft: &Raft, timing: Timing) -> Result<Duration, Fatal<TypeConfig>> {
    let delay = timing.silence_min() + 3 * timing.election_max;
    let remaining = move |state: &RaftState<TypeConfig>| match state.vote_last_modified() {
        // A candidate has waited already, and retries after a split vote like any other node.
        Some(at) if state.server_state != ServerState::Candidate => {
            delay.saturating_sub(at.elapsed())
        }
        _ => Duration::ZERO,
    };
    raft.with_raft_state(remaining).await
}
