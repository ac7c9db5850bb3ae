//! The time for which each member has been healthy, as the leader sees it.
//!
//! A node in a crash loop is healthy for a moment after each start. A promotion and
//! `evermind cluster ok-to-stop` therefore ask for health without a break. Only the leader sees the
//! health of all members, so the time begins again with each election.

use std::collections::BTreeMap;
use std::time::Duration;

use evermind_lock::command::NodeId;
use tokio::time::Instant;

use crate::api::FLAP_WINDOW;

/// One observation of a member.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Sample {
    pub(crate) is_healthy: bool,
    /// The start count that the member has last reported. It reveals a restart between two samples.
    pub(crate) incarnation: Option<u64>,
    /// The time since the member's last response.
    pub(crate) silence: Duration,
}

#[derive(Debug, Default)]
pub(crate) struct Stability {
    term: u64,
    members: BTreeMap<NodeId, Record>,
}

#[derive(Debug, Default)]
struct Record {
    incarnation: Option<u64>,
    healthy_since: Option<Instant>,
    /// The time from `healthy_since` to the last response. A member that has just died still looks
    /// healthy, but gains no more time.
    healthy_for: Duration,
    /// The times of the last two failures, oldest first.
    failures: [Option<Instant>; 2],
}

impl Stability {
    /// Takes a sample of every member, as the leader of `term`. Forgets all other nodes.
    pub(crate) fn observe(&mut self, term: u64, samples: &BTreeMap<NodeId, Sample>, now: Instant) {
        let is_same_term = std::mem::replace(&mut self.term, term) == term;
        self.members
            .retain(|node, _| is_same_term && samples.contains_key(node));
        // After a pause of the leader, all others look as if they had failed.
        let healthy = samples.values().filter(|sample| sample.is_healthy);
        let is_majority_healthy = 2 * healthy.count() > samples.len();
        for (node, sample) in samples {
            let record = self.members.entry(*node).or_default();
            let before = std::mem::replace(&mut record.incarnation, sample.incarnation);
            let has_restarted = before.is_some() && before != sample.incarnation;
            let is_broken = has_restarted || !sample.is_healthy;
            if is_broken && record.healthy_since.take().is_some() && is_majority_healthy {
                record.failures = [record.failures[1], Some(now)];
            }
            if sample.is_healthy {
                let since = *record.healthy_since.get_or_insert(now);
                record.healthy_for = (now - since).saturating_sub(sample.silence);
            }
        }
    }

    /// Returns the time for which `node` has been healthy in `term`; `None` if it is not healthy.
    pub(crate) fn healthy_for(&self, term: u64, node: NodeId) -> Option<Duration> {
        let record = self.record(term, node)?;
        record.healthy_since.map(|_| record.healthy_for)
    }

    /// Returns `true` if `node` has failed twice in `term`, within the last [`FLAP_WINDOW`].
    pub(crate) fn is_flapping(&self, term: u64, node: NodeId, now: Instant) -> bool {
        let earlier = self
            .record(term, node)
            .and_then(|record| record.failures[0]);
        earlier.is_some_and(|at| now - at < FLAP_WINDOW)
    }

    fn record(&self, term: u64, node: NodeId) -> Option<&Record> {
        self.members.get(&node).filter(|_| self.term == term)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UP: Sample = Sample {
        is_healthy: true,
        incarnation: Some(1),
        silence: Duration::ZERO,
    };
    const DOWN: Sample = Sample {
        is_healthy: false,
        ..UP
    };
    const RESTARTED: Sample = Sample {
        incarnation: Some(2),
        ..UP
    };

    /// Each step has its second, its term, and the samples of the nodes 2 and 3. Returns the seconds
    /// of health of node 2 after the last step, and whether it flaps.
    fn after(steps: &[(u64, u64, Sample, Sample)]) -> (Option<u64>, bool) {
        let begin = Instant::now();
        let mut stability = Stability::default();
        let mut result = (None, false);
        for (second, term, two, three) in steps.iter().copied() {
            let now = begin + Duration::from_secs(second);
            stability.observe(term, &[(1, UP), (2, two), (3, three)].into(), now);
            let seconds = stability.healthy_for(term, 2).map(|time| time.as_secs());
            result = (seconds, stability.is_flapping(term, 2, now));
            assert_eq!(stability.healthy_for(term + 1, 2), None);
        }
        result
    }

    #[test]
    fn a_failure_a_restart_and_an_election_each_restart_the_time() {
        let around = |term, sample, last| {
            after(&[(0, 1, UP, UP), (9, term, sample, UP), (10, term, last, UP)]).0
        };
        assert_eq!(around(1, UP, UP), Some(10));
        assert_eq!(around(1, UP, DOWN), None);
        assert_eq!(around(1, DOWN, UP), Some(0));
        assert_eq!(around(1, RESTARTED, RESTARTED), Some(1));
        assert_eq!(around(2, UP, UP), Some(1));
        let silence = Duration::from_secs(2);
        assert_eq!(around(1, UP, Sample { silence, ..UP }), Some(8));
    }

    #[test]
    fn a_member_flaps_if_it_alone_has_failed_twice_of_late() {
        let twice = |three, end| {
            let steps = [
                (0, 1, UP, UP),
                (1, 1, DOWN, three),
                (2, 1, DOWN, three),
                (3, 1, UP, UP),
                (4, 1, RESTARTED, UP),
                (end, 1, RESTARTED, UP),
            ];
            after(&steps).1
        };
        assert!(twice(UP, 5));
        assert!(!twice(UP, 1 + FLAP_WINDOW.as_secs()));
        assert!(!twice(DOWN, 5), "the leader was paused");
        assert!(
            !after(&[(0, 1, UP, UP), (1, 1, DOWN, UP), (2, 1, RESTARTED, UP)]).1,
            "one restart"
        );
    }
}
