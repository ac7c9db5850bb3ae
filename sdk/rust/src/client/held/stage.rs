//! The stage under which the guard of an adopted grant works.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use evermind_protocol::{AcquireRequest, Grant, StageName, StageRequest, StageStep};

use crate::client::needs_upgrade;
use crate::clock::{TRUST_MAX, as_ms};
use crate::holder::new_uuid;
use crate::release_options::ReleaseOptions;
use crate::transport::Reply;

/// The options of a stage: the turn of one process under a grant that several processes hold.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StageOptions {
    /// The time for which a crashed stage blocks the next stage, and for which the holder relies on
    /// a renewal. The default is the lease of the request. More than 24 h counts as 24 h.
    pub lease: Option<Duration>,
    /// The name of the stage's process, as other clients see it. The default is the owner of the
    /// request.
    pub owner: Option<String>,
    /// The time to wait for another stage or a freeze to end. `Duration::MAX` has no limit. By
    /// default a freeze fails the call at once, and the wait for a stage is the `lease`, plus the
    /// request's lock delay, plus 5 s.
    pub wait: Option<Duration>,
    /// Starts the stage although the lock is frozen. The lock's history records that.
    pub ignore_freezes: bool,
}

/// The stage of a guard.
pub(super) struct Stage {
    start: StageRequest,
    /// True once the cluster is known to have stages.
    is_confirmed: AtomicBool,
}

impl Stage {
    pub(super) fn new(
        request: &AcquireRequest,
        grant: &Grant,
        options: &StageOptions,
        lease: Duration,
    ) -> Self {
        Self {
            start: StageRequest {
                number: grant.next_stage.unwrap_or(1),
                id: new_uuid(),
                step: StageStep::Start,
                lease_ms: Some(as_ms(lease.min(TRUST_MAX))),
                owner: options.owner.clone().or_else(|| request.owner.clone()),
                ignore_freezes: options.ignore_freezes,
                outcome: None,
                outcome_message: None,
            },
            is_confirmed: AtomicBool::new(grant.next_stage.is_some()),
        }
    }

    /// Returns the stage for an extend. A renewal has the lease and the owner too, because it starts
    /// the stage after an upgrade or a restore.
    pub(super) fn request(&self, step: StageStep) -> StageRequest {
        StageRequest {
            step,
            ..self.start.clone()
        }
    }

    /// Returns the stage for the extend that ends it with the outcome in `result`.
    pub(super) fn end(&self, result: &ReleaseOptions) -> StageRequest {
        StageRequest {
            lease_ms: None,
            outcome: result.outcome.clone(),
            outcome_message: result.message(),
            ..self.request(StageStep::End)
        }
    }

    pub(super) fn name(&self) -> StageName {
        StageName {
            number: self.start.number,
            id: self.start.id.clone(),
        }
    }

    pub(super) fn confirm(&self) {
        self.is_confirmed.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_confirmed(&self) -> bool {
        self.is_confirmed.load(Ordering::Relaxed)
    }

    /// Returns `true` if the request that got `reply` must be repeated without its stage. That ends
    /// once the cluster has stages: a plain renewal would move the holder's deadline, while the
    /// stage lapses.
    pub(super) fn falls_back(&self, reply: &Reply) -> bool {
        !self.is_confirmed() && needs_upgrade(reply)
    }
}
