//! Decides the calls of a pipeline, in rounds whose actions share a log sync.
//!
//! Calls on the same key take effect in order. Within a round, a key therefore has either one call
//! that plans to write, or any number that do not: the callers that share a connection then poll a
//! held lock together, and do not delay the holders of other locks.

mod claims;
mod progress;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use evermind_api::{Backend, Clock, Intent, Pipeline, Problem};
use evermind_lock::conditional::{Compared, Steps};
use evermind_lock::names::Owner;
use futures_util::future::join_all;
use tokio::time::Instant;

use self::claims::Claims;
pub(crate) use self::progress::Progress;
use crate::call::{Host, Plan};
use crate::renewal::is_prolongation;
use crate::resp::Reply;
use crate::scripts::ScriptPool;
use crate::transaction::View;

pub(crate) struct Rounds<'a, B> {
    pub(crate) pipeline: &'a mut Pipeline<B>,
    pub(crate) scripts: &'a ScriptPool,
    /// The owner label of new grants.
    pub(crate) owner: Option<&'a Owner>,
    /// The time for which the connection's turn may still wait for its scripts.
    pub(crate) script_timeout: &'a mut Duration,
}

impl<B: Backend> Rounds<'_, B> {
    /// Gives every call a reply.
    pub(crate) async fn run(&mut self, calls: &mut [Progress<'_>]) {
        loop {
            let mut open: Vec<_> = calls.iter_mut().filter(|c| c.reply.is_none()).collect();
            let unfit = self.round(&mut open).await;
            open.retain(|progress| progress.reply.is_none());
            if open.is_empty() {
                return;
            }
            if let Some(problem) = unfit {
                for progress in open {
                    progress.reply = Some(Err(problem.clone()));
                }
                return;
            }
            self.pipeline.wait_for_turn(open.len()).await;
        }
    }

    /// Runs one round. Returns the problem if this node cannot decide any more.
    async fn round(&mut self, open: &mut [&mut Progress<'_>]) -> Option<Problem> {
        let actions = self.plan_all(open).await;
        let decisions = open.iter_mut().zip(actions);
        let decided =
            join_all(decisions.map(|(progress, action)| self.decide(progress, action))).await;

        let began = Instant::now();
        let view = &self.view();
        let host = self.host();
        let runs = open
            .iter_mut()
            .zip(decided)
            .map(|(progress, decided)| async move {
                let (compared, prolongation) = decided?;
                let verified = progress
                    .call
                    .verify(host, view, &compared, prolongation.as_ref())
                    .await;
                progress.states = compared.states;
                Some(verified)
            });
        let verified = join_all(runs).await;
        *self.script_timeout = self.script_timeout.saturating_sub(began.elapsed());

        let mut unfit = None;
        let mut unfinished = BTreeSet::new();
        for (progress, verified) in open.iter_mut().zip(verified) {
            // The states that a call has found do not count while an earlier call has yet to take effect.
            if let Some(verified) = verified
                && !progress.targets().any(|key| unfinished.contains(key))
            {
                progress.conclude(verified);
            }
            match &progress.reply {
                None => unfinished.extend(progress.targets().cloned()),
                Some(Err(problem)) if problem.is_node_unfit() => {
                    unfit.get_or_insert_with(|| problem.clone());
                }
                Some(_) => {}
            }
        }
        unfit
    }

    /// Returns the action of each call in this round, with its reply.
    async fn plan_all(
        &mut self,
        mut open: &mut [&mut Progress<'_>],
    ) -> Vec<Option<(Steps, Reply)>> {
        let mut claims = Claims::default();
        let mut actions = Vec::with_capacity(open.len());
        while !open.is_empty() {
            let group;
            (group, open) = open.split_at_mut(claims.group_len(open));
            let began = Instant::now();
            let view = self.view();
            let runs = group
                .iter_mut()
                .map(|progress| self.plan(progress, &view, &claims));
            let plans = join_all(runs).await;
            *self.script_timeout = self.script_timeout.saturating_sub(began.elapsed());

            // The connection's turn has paid for one key of each call.
            let mut unpaid_keys = 0;
            for (progress, plan) in group.iter_mut().zip(plans) {
                let action = plan.and_then(|plan| {
                    unpaid_keys += progress.call.targets().len().saturating_sub(1);
                    self.admit(progress, plan, &claims)
                });
                if progress.reply.is_none() {
                    claims.add(
                        progress,
                        action.as_ref().is_none_or(|(steps, _)| steps.has_writes()),
                    );
                }
                actions.push(action);
            }
            if unpaid_keys > 0 {
                self.pipeline.wait_for_turn(unpaid_keys).await;
            }
        }
        actions
    }

    /// Returns the call's plan, unless the call must wait or has failed.
    async fn plan(
        &self,
        progress: &mut Progress<'_>,
        view: &View,
        claims: &Claims,
    ) -> Option<Plan> {
        if claims.blocks(progress, false) {
            return None;
        }
        if progress.next_plan.is_some() {
            return progress.next_plan.take();
        }
        let plan = progress.call.plan(self.host(), view).await;
        plan.map_err(|error| progress.fail(error)).ok()
    }

    /// Returns the call's action and its reply, unless the call must wait, or is finished without one.
    fn admit(
        &mut self,
        progress: &mut Progress<'_>,
        plan: Plan,
        claims: &Claims,
    ) -> Option<(Steps, Reply)> {
        let Plan { steps, reply } = plan;
        let intent = progress.call.intent(steps.as_ref());
        // A short script can use many long keys.
        let added = progress
            .call
            .targets()
            .len()
            .saturating_sub(progress.reserved_keys);
        progress.reserved_keys += added;
        if added > 0
            && let Err(problem) = self.pipeline.reserve_keys(added)
        {
            progress.intent.get_or_insert(intent);
            progress.call.forget_targets();
            progress.reply = Some(Err(problem));
            return None;
        }
        let Some(steps) = steps else {
            progress.reply = Some(Ok(reply));
            return None;
        };
        if claims.blocks(progress, steps.has_writes()) {
            return None;
        }
        let was_admitted = progress
            .intent
            .is_some_and(|earlier| earlier == Intent::Acquire || intent != Intent::Acquire);
        if !was_admitted {
            progress.intent = Some(intent);
            if let Err(problem) = self.pipeline.admit(intent) {
                progress.reply = Some(Err(problem));
                return None;
            }
        }
        Some((steps, reply))
    }

    /// Proposes a call's action, if it has one. Unless that finishes the call, returns the arguments of
    /// [`crate::call::Call::verify`].
    async fn decide(
        &self,
        progress: &mut Progress<'_>,
        action: Option<(Steps, Reply)>,
    ) -> Option<(Compared, Option<Steps>)> {
        let (steps, reply) = action?;
        let has_writes = steps.has_writes();
        let may_grant = steps.may_grant();
        let prolongation = is_prolongation(&steps).then(|| steps.clone());
        evermind_lock::mutant!(ProlongAfterExpiry: let prolongation = None);
        let decided = self
            .pipeline
            .decide(steps, self.owner, progress.is_paid)
            .await;
        let compared = decided
            .map_err(|problem| progress.reply = Some(Err(problem)))
            .ok()?;
        progress.is_paid |= may_grant;
        progress.has_written = has_writes && compared.is_applied;
        if !progress.has_written || prolongation.is_some() {
            return Some((compared, prolongation));
        }
        progress.states = compared.states;
        progress.reply = Some(Ok(reply));
        None
    }

    fn view(&self) -> View {
        View {
            read: Arc::new(self.pipeline.reader()),
            now_ms: self.pipeline.now_ms(Clock::Current),
            wall_ms: self.pipeline.now_ms(Clock::Wall),
            prefix: self.pipeline.prefix().into(),
        }
    }

    fn host(&self) -> Host<'_> {
        Host {
            scripts: self.scripts,
            payer: self.pipeline.key(),
            timeout: *self.script_timeout,
        }
    }
}
