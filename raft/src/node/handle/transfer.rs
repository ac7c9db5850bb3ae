//! Leadership transfers that an operator or a shutdown requests.

use std::sync::atomic::Ordering;

use evermind_lock::command::NodeId;

use super::Node;
use crate::api::NodeError;
use crate::node::leader::transfer::{TRANSFER_TIMEOUT, transfer};
use crate::node::shared::LeaderHint;

impl Node {
    /// Keeps this node from starting any further election, because it is about to stop. Otherwise a
    /// leader whose successor is slow to take over is elected again.
    pub fn stop_campaigning(&self) {
        let leadership = &self.inner.state.leadership;
        leadership.is_stopping.store(true, Ordering::Relaxed);
        leadership.alarm.notify_one();
    }

    /// If this node is the leader, transfers leadership to the voter with the longest log (voters
    /// with leader priority 0 come last). Waits up to 3 s for the election; a failure is logged.
    pub async fn transfer_leadership(&self) {
        if let Err(why) = transfer(
            &self.inner.raft,
            &self.inner.state.leadership,
            &self.inner.state.directory,
            None,
        )
        .await
        {
            tracing::warn!(%why, "leadership was not transferred");
        }
    }

    /// Makes the current leader transfer leadership to `to`, or to the voter with the longest log.
    ///
    /// # Errors
    /// [`NodeError::NoLeader`] if this node has no usable leader; [`NodeError::NotTransferred`] if
    /// `to` is not a voter, there is no other voter, or the target is not elected within 3 s.
    pub async fn hand_over(&self, to: Option<NodeId>) -> Result<(), NodeError> {
        let state = &self.inner.state;
        let has_other_voter = || {
            let members = self.status().members;
            members.iter().any(|m| m.voter && m.id != self.id())
        };
        let transferred = match state.leadership.leader() {
            LeaderHint::Local { .. } if to.is_none() && !has_other_voter() => {
                Err("there is no other voter".to_owned())
            }
            LeaderHint::Local { .. } => {
                transfer(&self.inner.raft, &state.leadership, &state.directory, to).await
            }
            LeaderHint::Remote { leader, .. } => {
                let within = 2 * TRANSFER_TIMEOUT;
                self.inner.peers.hand_over(leader, to, within).await
            }
            LeaderHint::None | LeaderHint::NotServing { .. } => return Err(NodeError::no_leader()),
        };
        transferred.map_err(NodeError::NotTransferred)
    }
}
