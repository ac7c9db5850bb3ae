//! The time for which each member has been healthy, as the leader sees it.
//!
//! A node in a crash loop is healthy for a moment after each start. A promotion and
//! `evermind cluster ok-to-stop` therefore ask for health without a break. Only the leader sees the
//! health of all members, so that time begins again with each election. Every node counts the
//! restarts that it learns of, because the node that crashes may be the leader.

use std::collections::BTreeMap;
use std::time::Duration;

use evermind_lock::command::NodeId;
use tokio::time::Instant;

use crate::api::FLAP_WINDOW;

/// The leader's observation of one member.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Sample {
    pub(crate) is_voter: bool,
    pub(crate) is_healthy: bool,
    /// The time since the member's last response.
    pub(crate) silence: Duration,
}

#[derive(Debug, Default)]
pub(crate) struct Stability {
    /// The last term that this node has led.
    term: u64,
    members: BTreeMap<NodeId, Record>,
}

#[derive(Debug, Default)]
struct Record {
    healthy_since: Option<Instant>,
    /// The time from `healthy_since` to the last response. A member that has just died still looks
    /// healthy, but gains no more time.
    healthy_for: Duration,
    /// True if the current outage is in `failures`, so that its restart does not count again.
    is_counted: bool,
    /// The times of the last two failures, oldest first.
    failures: [Option<Instant>; 2],
}

impl Record {
    fn count_failure(&mut self, now: Instant) {
        if !std::mem::replace(&mut self.is_counted, true) {
            self.failures = [self.failures[1], Some(now)];
        }
    }
}

impl Stability {
    /// Takes a sample of every member, as the leader of `term`.
    pub(crate) fn observe(&mut self, term: u64, samples: &BTreeMap<NodeId, Sample>, now: Instant) {
        if std::mem::replace(&mut self.term, term) != term {
            for record in self.members.values_mut() {
                record.healthy_since = None;
            }
        }
        // After a pause of the leader, all others look as if they had failed.
        let voters = samples.values().filter(|sample| sample.is_voter);
        let has_majority =
            2 * voters.clone().filter(|voter| voter.is_healthy).count() > voters.count();
        for (node, sample) in samples {
            let record = self.members.entry(*node).or_default();
            if sample.is_healthy {
                let since = *record.healthy_since.get_or_insert(now);
                record.healthy_for = (now - since).saturating_sub(sample.silence);
                record.is_counted = false;
            } else if record.healthy_since.take().is_some() && has_majority {
                record.count_failure(now);
            }
        }
    }

    /// Takes the news that `node` has started again since `last_report`, perhaps between two samples.
    pub(crate) fn note_restart(&mut self, node: NodeId, last_report: Instant) {
        let record = self.members.entry(node).or_default();
        record.count_failure(last_report);
        record.is_counted = false;
        record.healthy_since = None;
    }

    /// Returns the time for which `node` has been healthy in `term`; `None` if it is not healthy.
    pub(crate) fn healthy_for(&self, term: u64, node: NodeId) -> Option<Duration> {
        let record = self.members.get(&node).filter(|_| self.term == term)?;
        record.healthy_since.map(|_| record.healthy_for)
    }

    /// Returns `true` if `node` has failed twice within the last [`FLAP_WINDOW`].
    pub(crate) fn is_flapping(&self, node: NodeId, now: Instant) -> bool {
        let earlier = self
            .members
            .get(&node)
            .and_then(|record| record.failures[0]);
        earlier.is_some_and(|at| now - at < FLAP_WINDOW)
    }

    pub(crate) fn retain(&mut self, is_member: impl Fn(NodeId) -> bool) {
        self.members.retain(|node, _| is_member(*node));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Plays one event of node 2 each second, in a cluster of three voters and a dead learner:
    ///
    /// | letter | event |
    /// | --- | --- |
    /// | `u`, `d` | the node is up, or down |
    /// | `s` | it still looks healthy, but has been silent for 2 s |
    /// | `p` | the leader was paused, so both followers look down |
    /// | `r` | a report shows that it has restarted |
    /// | `e` | this node leads a new term |
    ///
    /// Returns its seconds of health at the end, and whether it flaps.
    fn after(events: &str) -> (Option<u64>, bool) {
        let mut now = Instant::now();
        let mut stability = Stability::default();
        let mut term = 1;
        for event in events.chars() {
            now += Duration::from_secs(1);
            let voter = |is_healthy| Sample {
                is_voter: true,
                is_healthy,
                silence: Duration::ZERO,
            };
            let silence = Duration::from_secs(if event == 's' { 2 } else { 0 });
            let samples = [
                (1, voter(true)),
                (
                    2,
                    Sample {
                        silence,
                        ..voter("us".contains(event))
                    },
                ),
                (3, voter(event != 'p')),
                (
                    4,
                    Sample {
                        is_voter: false,
                        ..voter(false)
                    },
                ),
            ];
            match event {
                'r' => stability.note_restart(2, now),
                'e' => term += 1,
                _ => stability.observe(term, &samples.into(), now),
            }
        }
        let seconds = stability.healthy_for(term, 2).map(|time| time.as_secs());
        (seconds, stability.is_flapping(2, now))
    }

    #[test]
    fn a_failure_a_restart_and_an_election_each_restart_the_time() {
        for (events, seconds) in [
            ("uuuuu", Some(4)),
            ("uuuus", Some(2)),
            ("uuuud", None),
            ("uuduu", Some(1)),
            ("uupuu", Some(1)),
            ("uuruu", Some(1)),
            ("uueuu", Some(1)),
            ("uuuue", None),
        ] {
            assert_eq!(after(events).0, seconds, "{events}");
        }
    }

    #[test]
    fn a_member_flaps_if_it_has_failed_twice_of_late() {
        let long_ago = format!("ududu{}", "u".repeat(300));
        for (events, is_flapping) in [
            ("udud", true),
            ("ururu", true),
            ("udrurd", true),
            // It crashed as the leader, so only its restarts show.
            ("edruedru", true),
            ("uddrdu", false),
            ("upupu", false),
            (&long_ago, false),
        ] {
            assert_eq!(after(events).1, is_flapping, "{events}");
        }
    }
}
