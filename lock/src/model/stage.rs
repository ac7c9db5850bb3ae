//! Stages: the turns in which several processes work under one grant.
//!
//! A grant remembers only its latest stage, also after that stage has ended. Numbers only rise, so
//! this is enough to tell a new stage from a late request of any earlier one.

use serde::{Deserialize, Serialize};

use crate::job_outcome::JobOutcome;
use crate::names::{Holder, OutcomeMessage, Owner};

/// Identifies a stage of a grant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StageName {
    /// The position among the stages of the grant, from 1.
    pub number: u64,
    /// A random id, which tells apart two processes that ask for the same number.
    pub id: Holder,
}

/// The part of an extend that starts, renews or ends a stage.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StageRequest {
    /// The caller's stage.
    pub name: StageName,
    /// The requested change.
    pub step: StageStep,
}

/// The operation of a [`StageRequest`]. Variant indexes are on disk, so only append variants.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StageStep {
    /// Starts the stage, before its work.
    Start {
        /// The lease and the owner.
        terms: StageTerms,
        /// True to start although a freeze covers the lock.
        ignores_freezes: bool,
    },
    /// Renews the stage during its work. Starts it if the cluster does not know it, as after an
    /// upgrade or a restore.
    Renew(StageTerms),
    /// Ends the stage with the outcome of its work, and keeps the grant unless a release is pending.
    End(Option<JobOutcome>),
}

impl StageStep {
    /// Returns the terms of a step after which the stage lives.
    pub fn terms(&self) -> Option<&StageTerms> {
        match self {
            Self::Start { terms, .. } | Self::Renew(terms) => Some(terms),
            Self::End(_) => None,
        }
    }
}

/// The lease and the owner of a stage.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StageTerms {
    /// The least time for which the stage lives, in ms: clamped to between 1 and
    /// [`crate::limits::LEASE_MS_MAX`], and to the grant's maximum hold time.
    pub lease_ms: u64,
    /// The owner label. Only the request that starts the stage sets it.
    pub owner: Option<Owner>,
}

/// The latest stage of a grant. While the stage lives, the grant expires no earlier than it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stage {
    pub(crate) name: StageName,
    pub(crate) owner: Option<Owner>,
    /// The cluster time of the start, in ms.
    pub(crate) started_ms: u64,
    /// The cluster time from which the stage has ended or lapsed, in ms.
    pub(crate) over_ms: u64,
    /// The time that its last renewal left, in ms, or 0 once it has ended. A restore gives a live
    /// stage this time again.
    pub(crate) length_ms: u64,
    /// The time for which it still keeps other processes out after a lapse, in ms: the grant's lock
    /// delay, or 0 once the stage has ended.
    pub(crate) delay_ms: u64,
    /// The release that another process has requested during the stage.
    pub(crate) pending: Option<PendingRelease>,
}

/// A release that takes effect when the stage ends or lapses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PendingRelease {
    /// The cluster time until which the lock stays closed in any case, in ms.
    pub(crate) until_ms: u64,
    pub(crate) outcome: Option<JobOutcome>,
}

/// A live stage as clients see it. Omits its id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StageView {
    /// The position among the stages of the grant, from 1.
    pub number: u64,
    /// The owner label.
    pub owner: Option<Owner>,
    /// The time since the start, in ms.
    pub running_ms: u64,
    /// The time until the stage lapses without a renewal, in ms.
    pub expires_in_ms: u64,
    /// True if the grant ends with this stage, because another process has released it.
    pub is_release_pending: bool,
}

impl Stage {
    /// Returns a stage that does not live until it is [renewed](Self::renew).
    pub(crate) fn new(name: StageName, owner: Option<Owner>, delay_ms: u64, now_ms: u64) -> Self {
        Self {
            name,
            owner,
            started_ms: now_ms,
            over_ms: now_ms,
            length_ms: 0,
            delay_ms,
            pending: None,
        }
    }

    /// Returns the remaining time in ms; `None` if the stage has ended or lapsed.
    pub(crate) fn left_ms(&self, now_ms: u64) -> Option<u64> {
        self.over_ms.checked_sub(now_ms)?.checked_sub(1)
    }

    pub(crate) fn is_live(&self, now_ms: u64) -> bool {
        now_ms < self.over_ms
    }

    /// Returns `true` while the stage lives, or the work of a lapsed stage may still be finishing.
    pub(crate) fn excludes_others(&self, now_ms: u64) -> bool {
        now_ms < self.over_ms.saturating_add(self.delay_ms)
    }

    /// Raises the remaining time to `lease_ms`.
    pub(crate) fn renew(&mut self, lease_ms: u64, now_ms: u64) {
        self.length_ms = self.left_ms(now_ms).unwrap_or(0).max(lease_ms);
        self.over_ms = now_ms.saturating_add(self.length_ms).saturating_add(1);
    }

    /// Returns the failure of a stage that has lapsed: its process never reported an end.
    pub(crate) fn lapse(&self, now_ms: u64) -> Option<JobOutcome> {
        (self.length_ms > 0 && !self.is_live(now_ms)).then(|| JobOutcome {
            is_success: false,
            message: OutcomeMessage::new(&format!("stage {} has lapsed", self.name.number)).ok(),
        })
    }

    /// Ends the stage, and returns the release that has waited for that.
    pub(crate) fn end(&mut self, now_ms: u64) -> Option<PendingRelease> {
        self.over_ms = self.over_ms.min(now_ms);
        (self.length_ms, self.delay_ms) = (0, 0);
        self.pending.take()
    }

    /// Returns the stage as clients see it; `None` if it has ended or lapsed.
    pub(crate) fn view(&self, now_ms: u64) -> Option<StageView> {
        Some(StageView {
            expires_in_ms: self.left_ms(now_ms)?,
            number: self.name.number,
            owner: self.owner.clone(),
            running_ms: now_ms.saturating_sub(self.started_ms),
            is_release_pending: self.pending.is_some(),
        })
    }
}
