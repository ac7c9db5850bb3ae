//! Decides whether this node may start an election.
//!
//! A node that is stopping, or has a stalled disk, never campaigns. A node with leader priority 0
//! delays its candidacy, so that the others campaign first. The target of a leadership transfer
//! campaigns regardless.
//!
//! openraft's election timeout is fixed, and also runs while a vote is written. On slow disks, every
//! node would interrupt an election before it could end. So a node backs off after each vote.

use std::sync::Arc;
use std::time::Duration;

use evermind_storage::log::VoteWrite;
use evermind_storage::types::TypeConfig;
use openraft::async_runtime::Instant as _;
use openraft::errors::Fatal;
use openraft::{RaftState, ServerState};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::node::config::Timing;
use crate::node::consensus::Raft;
use crate::node::shared::{Leadership, Replica};
use crate::peer::PeerEndpoint;

/// The interval at which a node checks whether its reason to wait, or not to wait, still holds.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The longest backoff, before its jitter of up to 50 %.
const BACKOFF_MAX: Duration = Duration::from_secs(3);

pub(crate) struct Elections {
    pub(crate) replica: Arc<Replica>,
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) endpoint: Arc<PeerEndpoint>,
    pub(crate) raft: Raft,
    pub(crate) timing: Timing,
}

impl Elections {
    /// Enables and disables openraft's election timer until Raft stops.
    pub(crate) async fn run(self, mut vote_writes: watch::Receiver<VoteWrite>) {
        let leadership = &self.leadership;
        let mut disk_stalled = leadership.disk_stalled.subscribe();
        let mut stopping = leadership.stopping.subscribe();
        let mut abstention = leadership.abstention.subscribe();
        let mut vote = VoteWrite::None;
        let mut backoff_until = Instant::now();
        loop {
            let newest = *vote_writes.borrow_and_update();
            if std::mem::replace(&mut vote, newest) != newest {
                backoff_until = Instant::now() + self.backoff_after(vote);
            }
            let is_saving = vote == VoteWrite::Pending;
            // Once the term has a commit, the next failover must not wait.
            let is_undecided =
                matches!(vote, VoteWrite::Synced { term, .. } if term > self.applied_term());
            let until = is_undecided.then_some(backoff_until).max(
                abstention
                    .borrow_and_update()
                    .map(|abstention| abstention.until),
            );
            let mut delay = until
                .map_or(Duration::ZERO, |until| until - Instant::now())
                .min(CHECK_INTERVAL);
            let is_fit = !*disk_stalled.borrow_and_update() && !*stopping.borrow_and_update();
            let is_last_resort =
                self.endpoint.leader_preference == 0 || leadership.has_stepped_down_recently();
            if is_last_resort && delay.is_zero() && !is_saving {
                // Consensus does not respond while it writes a vote.
                tokio::select! {
                    biased;
                    remaining = remaining_delay(&self.raft, self.timing) => match remaining {
                        Ok(remaining) => delay = remaining,
                        Err(_) => return,
                    },
                    Ok(()) = vote_writes.changed() => continue,
                }
            }
            self.raft
                .runtime_config()
                .elect(is_fit && !is_saving && delay.is_zero());
            tokio::select! {
                biased;
                Ok(()) = vote_writes.changed() => {}
                _ = disk_stalled.changed() => {}
                _ = stopping.changed() => {}
                _ = abstention.changed() => {}
                () = sleep(delay), if !delay.is_zero() => {}
                () = sleep(CHECK_INTERVAL), if delay.is_zero() && is_last_resort => {}
            }
        }
    }

    fn applied_term(&self) -> u64 {
        let applied = self.replica.table.progress().last_applied;
        applied.map_or(0, |id| **id.committed_leader_id())
    }

    fn backoff_after(&self, vote: VoteWrite) -> Duration {
        let VoteWrite::Synced { term, duration } = vote else {
            return Duration::ZERO;
        };
        if duration > self.timing.election_min {
            tracing::warn!(
                term,
                ?duration,
                "the disk was slow to store a vote, which delays the election; hint: check the disk of this node"
            );
        }
        let failed_terms = term.saturating_sub(self.applied_term() + 1);
        let backoff = backoff(duration, failed_terms, self.timing);
        backoff + backoff * u32::from(self.endpoint.nonce()[0]) / 512
    }
}

/// Returns the time for which a node does not campaign after a vote whose write took `sync`. The
/// other nodes probably need as long. `failed_terms` is the number of terms without a commit: one
/// may be a split vote, but more show that the timeout is too short.
fn backoff(sync: Duration, failed_terms: u64, timing: Timing) -> Duration {
    let factor = match failed_terms {
        0 | 1 => 0,
        terms => 1 << (terms - 2).min(8),
    };
    (2 * sync + factor * timing.election_max).min(BACKOFF_MAX)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backoff_grows_with_slow_syncs_and_failed_terms() {
        let ms = |sync_ms, terms| {
            backoff(Duration::from_millis(sync_ms), terms, Timing::LAN).as_millis()
        };
        assert_eq!(
            [0, 1, 2, 3, u64::MAX].map(|terms| ms(1, terms)),
            [2, 2, 352, 702, 3_000]
        );
        assert_eq!([800, 60_000].map(|sync_ms| ms(sync_ms, 0)), [1_600, 3_000]);
    }
}
