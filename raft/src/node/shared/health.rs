//! The measurements and reports from which the health of the members follows.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use evermind_admission::limits::DISTANT_SCALE;
use evermind_lock::command::NodeId;
use evermind_storage::recent::Recent;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use super::entry_ages::EntryAges;
use super::stability::Stability;
use crate::api::MemberState;
use crate::peer::HealthReport;

/// A commit whose round trips take this long crosses regions.
const DISTANT_ROUND_TRIP: Duration = Duration::from_millis(25);

#[derive(Default)]
pub(crate) struct Health {
    /// True once a linearizable read has succeeded since the start.
    pub(crate) caught_up: watch::Sender<bool>,
    /// The highest sequence number among this node's own operations that were applied.
    pub(crate) last_own_write: AtomicU64,
    /// True if this node's writes cross a long distance: see [`Self::set_commit_round_trip`].
    pub(crate) is_distant: Arc<AtomicBool>,
    /// The times by which recent timers were late.
    pub(crate) scheduling_delays: Mutex<Recent<31>>,
    pub(crate) entry_ages: Mutex<EntryAges>,
    pub(crate) stability: Mutex<Stability>,
    pub(super) reports_sent: Mutex<u64>,
    reports: Mutex<BTreeMap<NodeId, (HealthReport, Instant)>>,
}

impl Health {
    /// Takes the time that this node's writes spend on the network.
    pub(crate) fn set_commit_round_trip(&self, round_trip: Duration) {
        if self.is_conclusive(round_trip) {
            let is_distant = round_trip >= DISTANT_ROUND_TRIP;
            self.is_distant.store(is_distant, Ordering::Relaxed);
        }
    }

    /// Returns `false` if this node's lack of CPU time may be what makes `round_trip` long.
    ///
    /// Such a round trip must not change the limits. In one rack, more operations in flight would
    /// make it longer still, and delay every renewal. Between regions, fewer would not be enough to
    /// renew the locks that are already held.
    pub(crate) fn is_conclusive(&self, round_trip: Duration) -> bool {
        // Under a CPU quota of half a core, every second timer is on time, so the median flips.
        let delay = self.scheduling_delays.lock().percentile(75).as_nanos();
        round_trip < DISTANT_ROUND_TRIP || delay * DISTANT_SCALE as u128 <= round_trip.as_nanos()
    }

    /// Returns the median time by which recent timers were late.
    pub(crate) fn scheduling_delay(&self) -> Duration {
        self.scheduling_delays.lock().percentile(50)
    }

    /// Keeps a peer's report, unless a newer one has arrived.
    pub(super) fn record(&self, node: NodeId, report: HealthReport) {
        if let Some(round_trip) = report.commit_round_trip {
            self.set_commit_round_trip(round_trip);
        }
        let mut reports = self.reports.lock();
        let is_newest = |(known, _): &(HealthReport, _)| known.sequence < report.sequence;
        if reports.get(&node).is_none_or(is_newest) {
            let before = reports.insert(node, (report, Instant::now()));
            // Followers exchange no reports, so a new leader can learn of a restart long after it.
            if let Some((before, received)) = before
                && before.sequence.0 != report.sequence.0
            {
                self.stability.lock().note_restart(node, received);
            }
        }
    }

    /// Returns a peer's last report, if that has arrived within `age_max`.
    pub(crate) fn recent_report(&self, node: NodeId, age_max: Duration) -> Option<HealthReport> {
        let (report, received) = *self.reports.lock().get(&node)?;
        (received.elapsed() < age_max).then_some(report)
    }

    /// Returns the state that a peer has last reported about itself.
    pub(crate) fn reported(&self, node: NodeId) -> Option<MemberState> {
        Some(self.recent_report(node, Duration::MAX)?.state)
    }

    pub(crate) fn is_disk_impaired(&self, node: NodeId) -> bool {
        let report = self.recent_report(node, Duration::MAX);
        report.is_some_and(|report| report.is_disk_impaired)
    }

    pub(crate) fn declines_leadership(&self, node: NodeId) -> bool {
        let report = self.recent_report(node, Duration::MAX);
        report.is_some_and(|report| report.declines_leadership)
    }

    pub(crate) fn retain(&self, is_member: impl Fn(NodeId) -> bool) {
        self.reports.lock().retain(|node, _| is_member(*node));
        self.stability.lock().retain(is_member);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::FLAP_WINDOW;

    #[test]
    fn overload_neither_raises_nor_lowers_the_limits() {
        let health = Health::default();
        let is_distant = |(round_trip_ms, delay_ms)| {
            for _ in 0..31 {
                let delay = Duration::from_millis(delay_ms);
                health.scheduling_delays.lock().record(delay);
            }
            health.set_commit_round_trip(Duration::from_millis(round_trip_ms));
            health.is_distant.load(Ordering::Relaxed)
        };
        let cases = [(1, 0), (38, 10), (30, 2), (150, 30), (1, 30), (150, 10)];
        let expected = [false, false, true, true, false, true];
        assert_eq!(cases.map(is_distant), expected);
    }

    #[tokio::test(start_paused = true)]
    async fn a_restart_that_is_reported_late_is_no_recent_failure() {
        let health = Health::default();
        let flaps_after_start = |start| {
            let report = HealthReport {
                sequence: (start, 1),
                state: MemberState::Healthy,
                is_disk_impaired: false,
                declines_leadership: false,
                lost_leader: None,
                commit_round_trip: None,
            };
            health.record(2, report);
            health.stability.lock().is_flapping(2, Instant::now())
        };
        assert!(!flaps_after_start(1));
        tokio::time::advance(FLAP_WINDOW).await;
        assert_eq!([2, 3, 4].map(flaps_after_start), [false, false, true]);
    }
}
