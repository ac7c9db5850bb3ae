//! Tracks which nodes keep up with the leader.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use evermind_lock::command::NodeId;
use tokio::time::Instant;

use super::Followed;
use crate::api::MemberState;

#[derive(Debug, Default)]
pub(super) struct Progress {
    keeping_up_since: BTreeMap<NodeId, Instant>,
    live: BTreeSet<NodeId>,
    silences: BTreeMap<NodeId, Duration>,
}

impl Progress {
    /// Records which followers are healthy.
    /// `unheard_for` gives the silence of a node that has not responded in this term.
    pub(super) fn observe(
        &mut self,
        now: Instant,
        followed: &BTreeMap<NodeId, Followed>,
        unheard_for: impl Fn(NodeId) -> Duration,
    ) {
        self.keeping_up_since
            .retain(|node, _| followed.contains_key(node));
        self.live.clear();
        self.silences.clear();
        for (node, followed) in followed {
            let silence = followed.silence.unwrap_or_else(|| unheard_for(*node));
            self.silences.insert(*node, silence);
            // A voter that has stepped down may be a bad leader, but counts for a majority while it
            // stores the log.
            let as_follower = Followed {
                is_suspect: false,
                ..*followed
            };
            if as_follower.state() == MemberState::Healthy {
                self.live.insert(*node);
            }
            if followed.state() == MemberState::Healthy {
                self.keeping_up_since.entry(*node).or_insert(now);
            } else {
                self.keeping_up_since.remove(node);
            }
        }
    }

    pub(super) fn kept_up_for(&self, time: Duration, now: Instant) -> BTreeSet<NodeId> {
        let since = self.keeping_up_since.iter();
        let ready = since.filter(|(_, since)| now - **since >= time);
        ready.map(|(node, _)| *node).collect()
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
    fn a_node_is_ready_after_it_has_been_healthy_without_a_break() {
        let begin = Instant::now();
        let mut progress = Progress::default();
        let mut at = |ms: u32, lag_time, silence| {
            let now = begin + ms * MS;
            let followed = Followed {
                lag_time,
                has_term: true,
                silence: Some(silence),
                ..Followed::default()
            };
            progress.observe(now, &[(2, followed)].into(), |_| MS);
            progress.kept_up_for(10_000 * MS, now).contains(&2)
        };
        assert!(!at(0, Duration::ZERO, Duration::ZERO));
        // A single sample with too much lag restarts the period.
        assert!(!at(9_500, LAG_MAX, Duration::ZERO));
        assert!(!at(10_000, Duration::ZERO, Duration::ZERO));
        assert!(!at(12_000, Duration::ZERO, SILENCE_MAX));
        assert!(!at(13_000, Duration::ZERO, Duration::ZERO));
        // With round trips of 450 ms, the last acknowledged heartbeat can be twice as old.
        assert!(at(23_000, 900 * MS, 900 * MS));
    }

    #[test]
    fn a_voter_that_has_just_stepped_down_counts_for_a_majority() {
        let mut progress = Progress::default();
        let followed = Followed {
            has_term: true,
            is_suspect: true,
            silence: Some(MS),
            ..Followed::default()
        };
        let now = Instant::now();
        progress.observe(now, &[(2, followed)].into(), |_| MS);
        assert_eq!(progress.live(), [2].into());
        assert!(progress.kept_up_for(Duration::ZERO, now).is_empty());
    }

    #[test]
    fn a_new_leader_does_not_count_on_a_node_that_it_has_not_heard() {
        let mut progress = Progress::default();
        let followed = Followed {
            has_term: true,
            silence: None,
            ..Followed::default()
        };
        progress.observe(Instant::now(), &[(2, followed)].into(), |_| MS);
        assert!(progress.live().is_empty());
    }
}
