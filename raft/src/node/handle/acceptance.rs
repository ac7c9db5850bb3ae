//! The leader invites clients, and accepts releases before their commit.
//!
//! An acceptance is not an outcome: only the release's log entry decides it. The leader proposes an
//! accepted release before every later command, and linearizable reads wait for it (ADR 17).

use std::sync::atomic::Ordering;

use evermind_lock::command::{Action, LicenceId, Release, Stamp};
use evermind_lock::outcome::Decision;
use evermind_lock::table::Acceptable;
use openraft::async_runtime::{Instant as _, WatchReceiver as _};

use super::Node;
use crate::api::{AcceptedAt, NodeError};
use crate::node::shared::LeaderHint;

impl Node {
    /// Returns `true` if clients should send their requests to this node: it is a ready leader that
    /// is neither transferring its leadership nor busy with keep-alives.
    pub fn is_preferred(&self) -> bool {
        self.leading_term().is_some() && !self.inner.keep_alives.is_busy()
    }

    /// Replicates a release within the limits of `licence`, and returns the state machine's result.
    ///
    /// If this node is the leader and expects the release to succeed, it calls `on_accepted` at the
    /// first poll. From then on, dropping the future does not cancel the release. While this node
    /// stays the leader, every later command and linearizable read is ordered after it.
    ///
    /// # Errors
    /// See [`decide_for`](Self::decide_for). An accepted release fails with [`NodeError::Unknown`]
    /// if this node is no longer the leader at its end.
    pub async fn release(
        &self,
        licence: LicenceId,
        release: Release,
        on_accepted: impl FnOnce(AcceptedAt),
    ) -> Result<Decision, NodeError> {
        let state = &self.inner.state;
        let leader = state.leadership.leader();
        let acceptable = self.acceptable(&release);
        let action = Action::Release(release);
        let limits = &self.inner.write_limits;
        if let Some((acceptable, at)) = acceptable
            && let Some(admitted) = limits.for_action(licence, &action).try_enter()
        {
            let submitted = state.writer.accept(action, acceptable, admitted)?;
            state
                .counters
                .accepted_releases
                .fetch_add(1, Ordering::Relaxed);
            on_accepted(at);
            let decision = state.writer.decision(submitted).await;
            // Clients take a result as proof that their later commands were ordered after it.
            let is_ordered = state.leadership.leader() == leader;
            evermind_lock::mutant!(DeposedLeaderConfirms: let is_ordered = true);
            return if is_ordered {
                decision
            } else {
                Err(NodeError::Unknown)
            };
        }
        self.decide_for(licence, action).await
    }

    fn acceptable(&self, release: &Release) -> Option<(Acceptable, AcceptedAt)> {
        let now = self.current_stamp()?;
        self.inner.state.replica.table.read_at(|table, applied| {
            // A new leader may not have applied everything that its predecessor committed.
            let applied = applied.filter(|id| **id.committed_leader_id() == now.term)?;
            let at = AcceptedAt {
                log_index: applied.index,
                cluster_ms: now.cluster_ms.max(table.now_ms()),
            };
            Some((table.acceptable(release, now)?, at))
        })
    }

    /// Returns the term of this node if it is a ready leader that is not transferring leadership.
    fn leading_term(&self) -> Option<u64> {
        let state = &self.inner.state;
        let LeaderHint::Local { term } = state.leadership.leader() else {
            return None;
        };
        (self.is_ready() && state.directory.transfers.is_closed()).then_some(term)
    }

    /// Reads the leader's clock. `None` unless this node is a leader with a recent quorum.
    fn current_stamp(&self) -> Option<Stamp> {
        let term = self.leading_term()?;
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        // The leader hint outlasts an election timeout, and is stale just after a suspension.
        let silence = metrics.last_quorum_acked.map(|acked| acked.elapsed());
        let silence_max = self.inner.timing.election_timeout / 2;
        let has_quorum = silence.is_some_and(|silence| silence < silence_max)
            || metrics
                .membership_config
                .membership()
                .voter_ids()
                .eq([self.id()]);
        let is_current = has_quorum && metrics.current_term == term;
        drop(metrics);
        is_current.then(|| self.inner.state.replica.clock.stamp(term))?
    }
}
