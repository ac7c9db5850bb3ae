//! The measurements and reports from which the health of the members follows.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use evermind_lock::command::NodeId;
use evermind_storage::recent::Recent;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::entry_ages::EntryAges;
use crate::api::MemberState;
use crate::peer::HealthReport;

#[derive(Default)]
pub(crate) struct Health {
    /// True once a linearizable read has succeeded since the start.
    pub(crate) caught_up: watch::Sender<bool>,
    /// The highest sequence number among this node's own operations that were applied.
    pub(crate) last_own_write: AtomicU64,
    /// The sequence number of an operation that has waited for 5 s, with or without a leader; or 0.
    pub(crate) overdue_write: AtomicU64,
    /// True while this node's pending writes do not commit: see `tasks::health`.
    pub(crate) writes_stalled: AtomicBool,
    /// The times by which recent timers were late.
    pub(crate) scheduling_delays: Mutex<Recent<31>>,
    pub(crate) entry_ages: Mutex<EntryAges>,
    pub(super) reports_sent: Mutex<u64>,
    reports: Mutex<BTreeMap<NodeId, HealthReport>>,
}

impl Health {
    /// Returns `true` until an overdue operation, or a later one, is applied. So a series of leaders
    /// that are lost before they commit does not make the node ready.
    pub(crate) fn has_overdue_write(&self) -> bool {
        self.overdue_write.load(Ordering::Relaxed) > self.last_own_write.load(Ordering::Relaxed)
    }

    /// Keeps a peer's report, unless a newer one has arrived.
    pub(crate) fn record(&self, node: NodeId, report: HealthReport) {
        let mut reports = self.reports.lock();
        let known = reports.entry(node).or_insert(report);
        if known.sequence < report.sequence {
            *known = report;
        }
    }

    /// Returns the state that a peer has last reported about itself.
    pub(crate) fn reported(&self, node: NodeId) -> Option<MemberState> {
        Some(self.reports.lock().get(&node)?.state)
    }

    pub(crate) fn declines_leadership(&self, node: NodeId) -> bool {
        self.reports
            .lock()
            .get(&node)
            .is_some_and(|report| report.declines_leadership)
    }

    pub(crate) fn retain(&self, is_member: impl Fn(NodeId) -> bool) {
        self.reports.lock().retain(|node, _| is_member(*node));
    }
}
