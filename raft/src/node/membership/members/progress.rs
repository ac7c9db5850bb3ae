//! Tracks which nodes keep up with the leader.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use evermind_lock::command::NodeId;
use tokio::time::Instant;

use super::Followed;

/// A node counts as caught up if it lags by at most this many log entries, or only by entries
/// written within the last [`RECENT`].
const LAG_MAX: u64 = 1_000;
const RECENT: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(super) struct Progress {
    /// Samples (time, last log index) of the leader's log, covering the last [`RECENT`].
    log: VecDeque<(Instant, u64)>,
    keeping_up_since: BTreeMap<NodeId, Instant>,
    silences: BTreeMap<NodeId, Duration>,
}

impl Progress {
    /// Records which followers keep up with the leader's log, whose last index is `last`.
    /// `unheard_for` gives the silence of a node that has not responded in this term.
    /// `silence_max` is the longest allowed gap between responses.
    pub(super) fn observe(
        &mut self,
        now: Instant,
        last: u64,
        followed: &BTreeMap<NodeId, Followed>,
        unheard_for: impl Fn(NodeId) -> Duration,
        silence_max: Duration,
    ) {
        self.log.push_back((now, last));
        while self.log.get(1).is_some_and(|(at, _)| now - *at >= RECENT) {
            self.log.pop_front();
        }
        let before = self.log.front().map_or(last, |(_, index)| *index);
        let lag_max = LAG_MAX.max(last - before);
        self.keeping_up_since
            .retain(|node, _| followed.contains_key(node));
        self.silences.clear();
        for (node, followed) in followed {
            let silence = followed.silence.unwrap_or_else(|| unheard_for(*node));
            self.silences.insert(*node, silence);
            // On a quiet cluster, a node that receives nothing stays within any number of entries.
            let is_current = followed.lag <= lag_max && followed.lag_time < crate::api::LAG_MAX;
            if followed.silence.is_some() && is_current && silence <= silence_max {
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
            progress.observe(now, 5_000, &[(2, followed)].into(), |_| MS, 375 * MS);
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
        let begin = Instant::now();
        let mut progress = Progress::default();
        for step in 0..=50_u32 {
            let (now, last) = (begin + step * 250 * MS, u64::from(step) * 10_000);
            let followed = Followed {
                lag: 20_000,
                silence: Some(MS),
                ..Followed::default()
            };
            progress.observe(now, last, &[(2, followed)].into(), |_| MS, 375 * MS);
        }
        let ready = progress.kept_up_for(10_000 * MS, begin + 12_500 * MS);
        assert!(ready.contains(&2));
    }

    #[test]
    fn a_new_leader_does_not_count_on_a_node_that_it_has_not_heard() {
        let mut progress = Progress::default();
        let followed = Followed {
            lag: 0,
            silence: None,
            ..Followed::default()
        };
        progress.observe(Instant::now(), 5, &[(2, followed)].into(), |_| MS, 375 * MS);
        assert!(progress.live().is_empty());
    }
}
