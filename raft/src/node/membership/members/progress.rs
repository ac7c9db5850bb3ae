//! Tracks which nodes keep up with the leader.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use evermind_lock::command::NodeId;
use tokio::time::Instant;

use super::Followed;
use crate::api::LAG_MAX;

/// A node counts as caught up if it lags by at most this many log entries, or only by entries
/// written within the last [`RECENT`].
const LAG_ENTRIES_MAX: u64 = 1_000;
/// The tolerated lag in time. Under load, even a healthy node lags by many entries.
const RECENT: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(super) struct Progress {
    keeping_up_since: BTreeMap<NodeId, Instant>,
    silences: BTreeMap<NodeId, Duration>,
}

impl Progress {
    /// Records which followers keep up with the leader's log.
    /// `unheard_for` gives the silence of a node that has not responded in this term.
    /// `silence_max` is the longest allowed gap between responses.
    pub(super) fn observe(
        &mut self,
        now: Instant,
        followed: &BTreeMap<NodeId, Followed>,
        unheard_for: impl Fn(NodeId) -> Duration,
        silence_max: Duration,
    ) {
        self.keeping_up_since
            .retain(|node, _| followed.contains_key(node));
        self.silences.clear();
        for (node, followed) in followed {
            let silence = followed.silence.unwrap_or_else(|| unheard_for(*node));
            self.silences.insert(*node, silence);
            if followed.silence.is_some() && is_current(followed) && silence <= silence_max {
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
        self.keeping_up_since.keys().copied().collect()
    }

    pub(super) fn silent_for(&self, time: Duration) -> BTreeSet<NodeId> {
        let silences = self.silences.iter();
        let lost = silences.filter(|(_, silence)| **silence >= time);
        lost.map(|(node, _)| *node).collect()
    }
}

fn is_current(followed: &Followed) -> bool {
    // On a quiet cluster, a node that receives nothing stays within any number of entries.
    let lacks_few = followed.lag <= LAG_ENTRIES_MAX && followed.lag_time < LAG_MAX;
    let lacks_only_recent = followed.has_term && followed.lag_time < RECENT;
    lacks_few || lacks_only_recent
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_node_is_ready_after_it_has_kept_up_without_a_break() {
        let begin = Instant::now();
        let mut progress = Progress::default();
        let mut at = |ms: u32, lag, silence| {
            let now = begin + ms * MS;
            let silence = Some(silence);
            let followed = Followed {
                lag,
                silence,
                ..Followed::default()
            };
            progress.observe(now, &[(2, followed)].into(), |_| MS, 375 * MS);
            progress.kept_up_for(10_000 * MS, now).contains(&2)
        };
        assert!(!at(0, 0, Duration::ZERO));
        assert!(!at(9_000, 1_000, Duration::ZERO));
        // A single sample with too much lag restarts the period.
        assert!(!at(9_500, 1_001, Duration::ZERO));
        assert!(!at(10_000, 0, Duration::ZERO));
        assert!(!at(12_000, 0, 376 * MS));
        assert!(!at(13_000, 0, Duration::ZERO));
        assert!(at(23_000, 0, 375 * MS));
    }

    #[test]
    fn on_a_busy_cluster_the_newest_entries_do_not_count() {
        let busy = Followed {
            lag: 20_000,
            lag_time: 250 * MS,
            has_term: true,
            ..Followed::default()
        };
        assert!(is_current(&busy));
        assert!(!is_current(&Followed {
            lag_time: RECENT,
            ..busy
        }));
        // A new leader counts the age of all earlier entries from its election.
        assert!(!is_current(&Followed {
            has_term: false,
            ..busy
        }));
    }

    #[test]
    fn a_new_leader_does_not_count_on_a_node_that_it_has_not_heard() {
        let mut progress = Progress::default();
        let followed = Followed {
            lag: 0,
            silence: None,
            ..Followed::default()
        };
        progress.observe(Instant::now(), &[(2, followed)].into(), |_| MS, 375 * MS);
        assert!(progress.live().is_empty());
    }
}
