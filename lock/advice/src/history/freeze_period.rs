//! The period of one freeze.

use evermind_lock::freeze::{FreezeTarget, FreezeView};
use evermind_lock::names::{FreezeId, Owner, Reason};
use serde::{Deserialize, Serialize};

use super::time::Moment;

/// The time for which one freeze was in force.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FreezePeriod {
    /// The id within the tenant.
    pub id: FreezeId,
    /// The frozen keys.
    pub target: FreezeTarget,
    /// The latest owner of the freeze.
    pub owner: Option<Owner>,
    /// The latest reason for the freeze.
    pub reason: Reason,
    /// The time at which the freeze was added. Its date is an estimate if the history missed it.
    pub started: Moment,
    /// The time of the log entry that ended the freeze; `None` while the freeze is in force.
    pub ended: Option<Moment>,
}

impl FreezePeriod {
    /// The memory of a period with the longest texts, in bytes.
    pub(super) const BYTES_MAX: usize = 1_280;

    pub(super) fn new(view: &FreezeView, now: Moment) -> Self {
        Self {
            id: view.id.clone(),
            target: view.target.clone(),
            owner: view.owner.clone(),
            reason: view.reason.clone(),
            started: now.moved_to(now.cluster_ms.saturating_sub(view.age_ms)),
            ended: None,
        }
    }

    /// Identifies the freeze. An id can be used again once the lock table has forgotten it.
    pub(super) fn name(&self) -> (u64, &FreezeId) {
        (self.started.cluster_ms, &self.id)
    }
}
