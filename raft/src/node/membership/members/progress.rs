//! Tracks which nodes keep up with the leader.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use evermind_lock::command::NodeId;

use super::Followed;
use crate::api::MemberState;

#[derive(Debug, Default)]
pub(super) struct Progress {
    live: BTreeSet<NodeId>,
    silences: BTreeMap<NodeId, Duration>,
}

impl Progress {
    /// Determines which followers are healthy.
    /// `unheard_for` gives the silence of a node that has not responded in this term.
    pub(super) fn of(
        followed: &BTreeMap<NodeId, Followed>,
        unheard_for: impl Fn(NodeId) -> Duration,
    ) -> Self {
        let mut progress = Self::default();
        for (node, followed) in followed {
            let silence = followed.silence.unwrap_or_else(|| unheard_for(*node));
            progress.silences.insert(*node, silence);
            // A voter that has stepped down may be a bad leader, but counts for a majority while it
            // stores the log.
            let as_follower = Followed {
                is_suspect: false,
                ..*followed
            };
            if as_follower.state() == MemberState::Healthy {
                progress.live.insert(*node);
            }
        }
        progress
    }

    pub(super) fn live(&self) -> BTreeSet<NodeId> {
        self.live.clone()
    }

    pub(super) fn silent_for(&self, time: Duration) -> BTreeSet<NodeId> {
        let silences = self.silences.iter();
        let lost = silences.filter(|(_, silence)| **silence >= time);
        lost.map(|(node, _)| *node).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{LAG_MAX, SILENCE_MAX};

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_follower_is_healthy_until_it_lags_or_is_silent_for_too_long() {
        let is_healthy = |lag_time, silence| {
            let followed = Followed {
                lag_time,
                has_term: true,
                silence: Some(silence),
                ..Followed::default()
            };
            followed.state() == MemberState::Healthy
        };
        assert!(!is_healthy(LAG_MAX, Duration::ZERO));
        assert!(!is_healthy(Duration::ZERO, SILENCE_MAX));
        // With round trips of 450 ms, the last acknowledged heartbeat can be twice as old.
        assert!(is_healthy(900 * MS, 900 * MS));
    }

    #[test]
    fn a_voter_that_has_just_stepped_down_counts_for_a_majority() {
        let followed = Followed {
            has_term: true,
            is_suspect: true,
            silence: Some(MS),
            ..Followed::default()
        };
        let progress = Progress::of(&[(2, followed)].into(), |_| MS);
        assert_eq!(progress.live(), [2].into());
        assert_eq!(followed.state(), MemberState::Lagging);
    }

    #[test]
    fn a_new_leader_does_not_count_on_a_node_that_it_has_not_heard() {
        let followed = Followed {
            has_term: true,
            silence: None,
            ..Followed::default()
        };
        let progress = Progress::of(&[(2, followed)].into(), |_| MS);
        assert!(progress.live().is_empty());
    }
}
