//! Stages: while one lives, no other stage starts, and only a forced release ends the grant.

use evermind_lock::command::{Extend, LeaseChange, Release, StageName, StageRequest, StageStep};
use evermind_lock::lock_event::{EventDetails, JobOutcome, LockChange};
use evermind_lock::names::{Holder, OutcomeMessage, Owner, Resource};
use evermind_lock::outcome::{Outcome, Refusal};

use super::limits::{LEASE_MS_MAX, OWNER_BYTES_MAX};
use super::multi_key::locks_of;
use super::{Model, no};
use crate::records::{HeldRecord, KeptAnswer, OptionsRecord, PendingRecord, StageRecord};

const RELEASED: Refusal = Refusal::GrantEnded { attempts: 0 };

impl StageRecord {
    fn is(&self, name: &StageName) -> bool {
        self.number == name.number && self.id == name.id
    }

    /// Returns `true` while the stage lives, and for the lock delay after its lapse.
    fn is_in_the_way(&self, now_ms: u64) -> bool {
        now_ms < self.over_ms + self.delay_ms
    }

    fn end(&mut self, now_ms: u64) -> Option<PendingRecord> {
        (self.over_ms, self.delay_ms) = (self.over_ms.min(now_ms), 0);
        self.length_ms = 0;
        self.pending.take()
    }

    /// The failure of a stage that has lapsed; `None` if it lives, or has ended.
    pub(super) fn lapse(&self, now_ms: u64) -> Option<JobOutcome> {
        let message = OutcomeMessage::new(&format!("stage {} has lapsed", self.number)).ok();
        let has_lapsed = self.length_ms > 0 && self.over_ms <= now_ms;
        has_lapsed.then_some(JobOutcome {
            is_success: false,
            message,
        })
    }

    /// The remaining lease in ms; `None` if the stage has ended or lapsed.
    fn left_ms(&self, now_ms: u64) -> Option<u64> {
        (now_ms < self.over_ms).then(|| self.over_ms - 1 - now_ms)
    }
}

impl HeldRecord {
    pub(super) fn pending(&self) -> Option<&PendingRecord> {
        self.terms.stage.as_ref()?.pending.as_ref()
    }
}

/// The refusal of a step that names neither a suitable latest stage nor a new one.
fn refusal_of(step: &StageStep) -> Refusal {
    match step {
        StageStep::Start { .. } => Refusal::StageBlocked,
        StageStep::Renew(_) | StageStep::End(_) => Refusal::StageEnded,
    }
}

impl Model {
    /// The remaining lease of a grant's live stage, in ms.
    fn stage_left_ms(&self, held: &HeldRecord) -> Option<u64> {
        held.terms.stage.as_ref()?.left_ms(self.now_ms)
    }

    /// Refuses an acquire with the uuid of a grant that has a live stage or a pending release.
    pub(super) fn check_no_stage(
        &mut self,
        held: &HeldRecord,
        is_adoption: bool,
    ) -> Result<(), Refusal> {
        if held.pending().is_some() && is_adoption {
            return Err(RELEASED);
        }
        let stage = held.terms.stage.as_ref();
        if held.pending().is_some() || stage.is_some_and(|stage| stage.is_in_the_way(self.now_ms)) {
            self.note("stage refuses an acquire");
            return Err(Refusal::StageBlocked);
        }
        Ok(())
    }

    /// The remaining time of a grant after an extend without a stage has requested `left_ms`.
    pub(super) fn outlast_stage(&mut self, held: &HeldRecord, left_ms: u64) -> u64 {
        let stage_ms = self.stage_left_ms(held).unwrap_or(0);
        if left_ms < stage_ms {
            self.note("stage outlasts a shorter lease");
        }
        left_ms.max(stage_ms)
    }

    /// Returns the latest stage if a request names it, and `None` if the request names a new stage.
    /// `has_worked` lets a higher number replace a live stage during a hold-off.
    fn named_stage(
        &mut self,
        held: &HeldRecord,
        name: &StageName,
        has_worked: bool,
        other: Refusal,
    ) -> Result<Option<StageRecord>, Refusal> {
        let Some(latest) = held.terms.stage.as_deref() else {
            return Ok(None);
        };
        if latest.is(name) {
            return Ok(Some(latest.clone()));
        }
        if name.number <= latest.number {
            return Err(other);
        }
        if latest.pending.is_some() {
            return Err(RELEASED);
        }
        if latest.is_in_the_way(self.now_ms) {
            if !has_worked || self.check_hold_off().is_ok() {
                return Err(other);
            }
            self.note("stage replaced in the hold-off");
        }
        Ok(None)
    }

    /// Refuses every start during a hold-off, also a retry. That refusal is not kept for retries.
    pub(super) fn check_start(&mut self, extend: &Extend) -> Result<(), Refusal> {
        let step = extend.stage.as_ref().map(|stage| &stage.step);
        if let (Some(StageStep::Start { .. }), Err(refusal)) = (step, self.check_hold_off()) {
            self.authorize(extend.caller, &extend.keys)?;
            return Err(refusal);
        }
        Ok(())
    }

    /// Starts, renews or ends a stage. Returns the fencing token, and the rest of the grant's lease.
    pub(super) fn extend_stage(
        &mut self,
        (resource, holder): (&Resource, &Holder),
        request: &StageRequest,
        change: LeaseChange,
        may_lease_long: bool,
    ) -> Result<(u64, u64), Refusal> {
        let held = self.extendable(resource, holder)?;
        let grant_ms = self.requested_ms(&held, change, may_lease_long)?;
        let (step, now_ms) = (&request.step, self.now_ms);
        let is_renewal = matches!(step, StageStep::Renew(_));
        let mut stage =
            match self.named_stage(&held, &request.name, is_renewal, refusal_of(step))? {
                None => self.new_stage(resource, &held, request)?,
                Some(latest) if step.terms().is_none() => latest,
                Some(latest) if latest.left_ms(now_ms).is_none() => return Err(refusal_of(step)),
                Some(latest) => {
                    self.note(match latest.pending {
                        Some(_) => "stage renewed under a pending release",
                        None => "stage renewed",
                    });
                    latest
                }
            };
        let token = held.grant.token;
        let Some(terms) = step.terms() else {
            let pending = stage.end(now_ms);
            let held = self.store_stage(resource, &held, stage);
            let mut has_failed = false;
            if let StageStep::End(Some(outcome)) = step {
                self.note("stage ended with an outcome");
                self.tell_outcome(resource, &held, outcome);
                has_failed = !outcome.is_success;
            }
            if let Some(PendingRecord { until_ms, outcome }) = pending {
                let outcome = outcome.filter(|_| !has_failed);
                self.note("pending release at the end of its stage");
                let until_ms = Some(until_ms).filter(|ms| *ms > now_ms);
                self.release_grant(resource, &held, until_ms, outcome.as_ref());
                return Ok((token, 0));
            }
            self.note("stage ended");
            return Ok(self.set_lease(resource, &held, grant_ms));
        };
        let mut lease_ms = terms.lease_ms.clamp(1, LEASE_MS_MAX);
        let max_hold_ms = held.terms.max_hold_ms;
        let rest_ms = max_hold_ms.map(|ms| held.grant.origin.granted_ms + ms - now_ms);
        if let Some(rest_ms) = rest_ms.filter(|ms| *ms < lease_ms) {
            self.note("stage ends with maxHold");
            lease_ms = rest_ms;
        }
        stage.length_ms = lease_ms.max(stage.left_ms(now_ms).unwrap_or(0));
        stage.over_ms = now_ms + stage.length_ms + 1;
        // After a release, only its `after` counts beside the stage.
        let pending = stage.pending.as_ref();
        let grant_ms = pending.map_or(grant_ms, |pending| pending.until_ms.saturating_sub(now_ms));
        let left_ms = grant_ms.max(stage.length_ms);
        let held = self.store_stage(resource, &held, stage);
        Ok(self.set_lease(resource, &held, left_ms))
    }

    /// Returns a stage that does not live yet, unless a limit or a freeze refuses it.
    fn new_stage(
        &mut self,
        resource: &Resource,
        held: &HeldRecord,
        StageRequest { name, step }: &StageRequest,
    ) -> Result<StageRecord, Refusal> {
        let (locks, token) = (locks_of(resource, &held.terms), held.grant.token);
        if held.terms.stage.is_none()
            && let Some(limit) = self.stage_limit(&locks)
        {
            return Err(Refusal::LimitReached(limit));
        }
        let stage = StageRecord {
            number: name.number,
            id: name.id.clone(),
            owner: step.terms().and_then(|terms| terms.owner.clone()),
            started_ms: self.now_ms,
            over_ms: self.now_ms,
            length_ms: 0,
            delay_ms: held.terms.lock_delay_ms,
            pending: None,
        };
        let (passed, others): (Vec<u64>, Vec<u64>) = self
            .freeze_starts_ms(&locks)
            .into_iter()
            .partition(|since_ms| {
                held.terms.admitted_ticket.is_some() && *since_ms < held.grant.origin.granted_ms
            });
        match step {
            StageStep::End(_) => {
                self.note("stage ended without a start");
                return Ok(stage);
            }
            StageStep::Start {
                ignores_freezes: false,
                ..
            } if !others.is_empty() => return Err(Refusal::StageFrozen),
            StageStep::Start { .. } => {}
            StageStep::Renew(_) => self.note("stage started by a renewal"),
        }
        if !others.is_empty() {
            self.note("stage started during a freeze");
            let details = EventDetails::Admission(name_in_history(&stage));
            for lock in locks {
                let details = Some(Box::new(details.clone()));
                self.tell_of(lock, LockChange::Admitted(token), details);
            }
        } else if !passed.is_empty() {
            self.note("stage of an admitted grant");
        }
        for kind in self.kinds_of_grant(token) {
            self.note(&format!("stage {kind}"));
        }
        Ok(stage)
    }

    /// Replaces the latest stage of a grant, and returns that grant.
    fn store_stage(
        &mut self,
        resource: &Resource,
        held: &HeldRecord,
        stage: StageRecord,
    ) -> HeldRecord {
        let first = self.kept_under(resource);
        let holding = self.holdings.get_mut(&first).expect("the lock is held");
        // The record of a grant without options has no phase.
        if held.terms == OptionsRecord::default() {
            holding.phase.0 = 0;
        }
        let held = holding.held.get_mut(&held.grant.token).expect("it lasts");
        held.terms.stage = Some(Box::new(stage));
        held.clone()
    }

    /// The outcome of a start or a renewal, and of its retries: the work relies on the stage.
    pub(super) fn report_stage(
        &self,
        (resource, holder): (&Resource, &Holder),
        request: &StageRequest,
    ) -> Outcome {
        let live = self.held_by(resource, holder).and_then(|held| {
            let stage = held.terms.stage.as_ref();
            let stage = stage.filter(|stage| stage.is(&request.name))?;
            Some(Outcome::Extended {
                fencing_token: held.grant.token,
                expires_in_ms: stage.left_ms(self.now_ms)?,
            })
        });
        live.unwrap_or_else(|| no(refusal_of(&request.step)))
    }

    /// Releases a grant that has had a stage. `until_ms` is the end of the release's `after`.
    pub(super) fn release_with_stage(
        &mut self,
        resource: &Resource,
        held: &HeldRecord,
        release: &Release,
        until_ms: Option<u64>,
    ) -> Result<KeptAnswer, Refusal> {
        let now_ms = self.now_ms;
        let mut stage = *held.terms.stage.clone().expect("it has had a stage");
        if let Some(name) = &release.stage {
            self.named_stage(held, name, true, Refusal::StageEnded)?;
        } else if stage.pending.is_some() {
            let until_ms = held.grant.expires_ms;
            return Ok(KeptAnswer::ReleaseDeferred { until_ms });
        } else if stage.is_in_the_way(now_ms) {
            let stage_ms = stage.left_ms(now_ms).unwrap_or(0);
            self.note("pending release");
            let after_ms = until_ms.map_or(0, |until_ms| until_ms - now_ms);
            stage.pending = Some(PendingRecord {
                until_ms: now_ms + after_ms,
                outcome: release.outcome.clone(),
            });
            let held = self.store_stage(resource, held, stage);
            let (_, left_ms) = self.set_lease(resource, &held, stage_ms.max(after_ms));
            let until_ms = now_ms + left_ms;
            return Ok(KeptAnswer::ReleaseDeferred { until_ms });
        }
        let lapse = stage.lapse(now_ms).filter(|_| release.stage.is_none());
        let pending = stage.end(now_ms);
        let pending_ms = pending.as_ref().map(|pending| pending.until_ms);
        let until_ms = until_ms.max(pending_ms.filter(|ms| *ms > now_ms));
        let outcome = release.outcome.clone().or_else(|| pending?.outcome);
        let outcome = outcome.or(lapse);
        let held = self.store_stage(resource, held, stage);
        Ok(self.release_grant(resource, &held, until_ms, outcome.as_ref()))
    }

    /// Returns `true` if a grant has a live stage.
    pub(crate) fn has_live_stage(&self) -> bool {
        let mut grants = self.holdings.values().flat_map(|all| all.held.values());
        grants.any(|held| self.stage_left_ms(held).is_some())
    }
}

/// The `admittedBy` of a grant whose stage has started during a freeze.
fn name_in_history(stage: &StageRecord) -> Owner {
    let of_owner = stage.owner.as_ref().map(|owner| format!(" of {owner}"));
    let mut name = format!("stage {}{}", stage.number, of_owner.unwrap_or_default());
    name.truncate(name.floor_char_boundary(OWNER_BYTES_MAX));
    Owner::new(&name).expect("an owner label")
}
