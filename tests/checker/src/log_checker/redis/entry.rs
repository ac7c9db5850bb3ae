//! A log entry of a Redis client, and the calls that it can belong to.

use evermind_lock::conditional::{
    Compared, Conditional, Effect, Expected, Step, Target, TargetState,
};

use super::commands::{self, stored};
use crate::history::redis::{RedisCall, RedisOp, RedisReply};

/// A conditional action that the reference model has not refused, at its first entry.
#[derive(Debug)]
pub(in crate::log_checker) struct Entry {
    pub(in crate::log_checker) index: u64,
    pub(in crate::log_checker) action: Conditional,
    pub(in crate::log_checker) compared: Compared,
}

/// For the `WATCH` of a transaction and each read since, the states that it may have seen.
pub(super) type Watched<'a> = [Vec<&'a TargetState>];

impl Entry {
    fn found(&self) -> impl Iterator<Item = (&Step, &TargetState)> {
        let steps = self.action.steps.as_slice();
        steps.iter().zip(&self.compared.states)
    }

    /// The state of a target before the effects; `None` if the entry has no step for it.
    pub(super) fn state(&self, target: &Target) -> Option<&TargetState> {
        let (_, state) = self.found().find(|(step, _)| step.target == *target)?;
        Some(state)
    }

    /// Returns `true` if a step has expected exactly this state.
    pub(super) fn has_expected(&self, state: &TargetState) -> bool {
        let exactly = Expected::State(state.clone());
        self.found().any(|(step, _)| step.expected == exactly)
    }

    /// The applied effects. An update has a value only if that differs from the stored value.
    pub(super) fn writes(&self) -> impl Iterator<Item = (Target, Effect)> {
        let is_applied = self.compared.is_applied;
        let written = self
            .found()
            .filter(move |(step, _)| is_applied && step.effect != Effect::Read);
        written.map(|(step, state)| {
            let mut effect = step.effect.clone();
            if let Effect::Update { value, .. } = &mut effect {
                value.take_if(|value| Some(&*value) == stored(state));
            }
            (step.target.clone(), effect)
        })
    }

    pub(super) fn has_written(&self) -> bool {
        self.writes().next().is_some()
    }

    pub(super) fn has_renewed(&self) -> bool {
        (self.writes()).any(|(_, effect)| matches!(effect, Effect::Update { .. }))
    }

    /// Returns `true` if the entry counts towards the quota.
    pub(super) fn is_charged(&self) -> bool {
        self.action.steps.may_grant() && !self.action.is_paid && !self.has_renewed()
    }

    /// Returns `true` if `call`, which has these targets, may have proposed the entry.
    pub(super) fn is_of(&self, call: &RedisCall, targets: &[Target]) -> bool {
        let (before, after) = call.applied;
        let try_lease_ms = call.op.tried().map(|(_, lease_ms)| lease_ms);
        let is_own =
            |step: &Step| targets.contains(&step.target) && step.try_lease_ms == try_lease_ms;
        let has_owner = match &self.action.owner {
            Some(owner) => owner.as_str() == call.client,
            None => try_lease_ms.is_none() || !self.has_written() || self.has_renewed(),
        };
        self.index > before
            && (self.index <= after || call.reply.is_unknown())
            && has_owner
            && self.action.steps.as_slice().iter().all(is_own)
    }

    /// Returns `true` if the entry has made exactly the writes that `call` makes on its states, and
    /// the call has the reply that follows from them, or none.
    pub(super) fn decides(&self, call: &RedisCall, watched: &Watched<'_>) -> bool {
        let is_reply = |reply: &RedisReply| call.reply.is_unknown() || call.reply == *reply;
        if let RedisOp::Exec(_) = call.op {
            let Some(state) = self.state(&commands::lock(&call.key)) else {
                return false;
            };
            let may_have_changed = watched.iter().flatten().any(|seen| *seen != state);
            if may_have_changed && !self.has_written() && is_reply(&RedisReply::Null) {
                return true;
            }
            if !watched.iter().all(|seen| seen.contains(&state)) {
                return false;
            }
        }
        commands::run(call, self)
            .is_some_and(|(reply, writes)| is_reply(&reply) && self.has_made(&writes))
    }

    /// Returns `true` if this prolongation changes only locks that `call` renews on its states, by the
    /// call's lease.
    pub(super) fn prolongs_for(&self, call: &RedisCall) -> bool {
        commands::run(call, self)
            .is_some_and(|(_, writes)| self.renewals().all(|own| writes.contains(&own)))
    }

    /// Returns `true` if the call has the reply that follows from the states of this prolongation, or
    /// none. Each lock that the call renews there must have its lease from then on, counted from
    /// `began_ms` at the earliest.
    pub(super) fn completes(&self, call: &RedisCall, began_ms: u64) -> bool {
        let has_lease =
            |write @ (target, effect): &(Target, Effect)| match (effect, self.state(target)) {
                (
                    Effect::Update {
                        value: None,
                        lease_ms: Some(lease_ms),
                    },
                    Some(TargetState::Stored { expires_at_ms, .. }),
                ) => {
                    self.renewals().any(|own| own == *write)
                        || *expires_at_ms >= began_ms + lease_ms
                }
                _ => false,
            };
        self.prolongs_for(call)
            && commands::run(call, self).is_some_and(|(reply, writes)| {
                (call.reply.is_unknown() || call.reply == reply) && writes.iter().all(has_lease)
            })
    }

    /// The steps of a prolongation that were not skipped, as the updates that they stand for.
    fn renewals(&self) -> impl Iterator<Item = (Target, Effect)> {
        let matching = self
            .found()
            .filter(|(step, state)| step.expected.matches(state));
        matching
            .filter(|(step, _)| step.effect != Effect::Read)
            .map(|(step, _)| {
                let update = Effect::Update {
                    value: None,
                    lease_ms: step.effect.lease_ms(),
                };
                (step.target.clone(), update)
            })
    }

    pub(super) fn has_prolonged(&self) -> bool {
        (self.writes()).any(|(_, effect)| matches!(effect, Effect::Prolong { .. }))
    }

    fn has_made(&self, writes: &[(Target, Effect)]) -> bool {
        self.writes().count() == writes.len() && self.writes().all(|write| writes.contains(&write))
    }

    /// Returns `true` if the entry is a prolongation that skips a lock.
    pub(super) fn misses_a_grant(&self) -> bool {
        self.has_prolonged() && self.renewals().count() < self.writes().count()
    }
}
