//! Decides the calls of a pipeline, in rounds whose actions share a log sync.
//!
//! Calls on the same key take effect in order. Within a round, a key therefore has either one call
//! that plans to write, or any number that do not: the callers that share a connection then poll a
//! held lock together, and do not delay the holders of other locks.
//!
//! For example, if `a` and `b` are free, the pipeline `SET a 1 NX PX 900`, `SET b 1 NX PX 900`,
//! `GET a` takes two rounds: first both `SET`s, and then the `GET`. Each round has three steps:
//!
//! 1. Plan: run each call on this node's copy of the locks, which may be stale.
//! 2. Decide: propose each plan as a compare-and-set, and wait for all outcomes.
//! 3. Verify: if a call has written nothing, and its action has found other states, run it again on
//!    those. If it still writes nothing, its reply is final. Otherwise it takes part in the next round.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use evermind_api::{Backend, Clock, Intent, Pipeline, Problem};
use evermind_lock::conditional::{Compared, Steps, Target, TargetState};
use evermind_lock::names::Owner;
use futures_util::future::join_all;
use tokio::time::Instant;

use crate::call::{Call, Host, Plan};
use crate::error::Error;
use crate::renewal::is_prolongation;
use crate::resp::Reply;
use crate::scripts::ScriptPool;
use crate::transaction::View;

pub(crate) struct Rounds<'a, B> {
    pub(crate) pipeline: &'a mut Pipeline<B>,
    pub(crate) scripts: &'a ScriptPool,
    /// The owner label of new grants.
    pub(crate) owner: Option<&'a Owner>,
    /// The time for which the connection's quantum may still wait for its scripts.
    pub(crate) script_timeout: &'a mut Duration,
}

impl<B: Backend> Rounds<'_, B> {
    /// Gives every call a reply.
    pub(crate) async fn run(&mut self, calls: &mut [Progress<'_>]) {
        loop {
            let mut open: Vec<_> = calls.iter_mut().filter(|c| c.reply.is_none()).collect();
            let unavailable = self.round(&mut open).await;
            open.retain(|progress| progress.reply.is_none());
            if open.is_empty() {
                return;
            }
            if let Some(problem) = unavailable {
                for progress in open {
                    progress.reply = Some(Err(problem.clone()));
                }
                return;
            }
            self.pipeline.wait_to_start(open.len()).await;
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

        let mut unavailable = None;
        let mut unfinished = BTreeSet::new();
        for (progress, verified) in open.iter_mut().zip(verified) {
            // If an earlier call on the same key needs another round, this call has seen the key
            // too early. Its result is then discarded, and it runs again after the earlier call.
            if let Some(verified) = verified
                && !progress.targets().any(|key| unfinished.contains(key))
            {
                progress.conclude(verified);
            }
            match &progress.reply {
                None => unfinished.extend(progress.targets().cloned()),
                Some(Err(problem)) if problem.is_node_unavailable() => {
                    unavailable.get_or_insert_with(|| problem.clone());
                }
                Some(_) => {}
            }
        }
        unavailable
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

            // When the connection waited for its turn, each call counted as an operation on one
            // key. The further keys of a call have not yet counted against the licence's share.
            let mut unpaid_keys = 0;
            for (progress, plan) in group.iter_mut().zip(plans) {
                let action = plan.and_then(|plan| {
                    unpaid_keys += progress.call.targets().len().saturating_sub(1);
                    self.prepare_action(progress, plan, &claims)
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
                self.pipeline.wait_to_start(unpaid_keys).await;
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
    fn prepare_action(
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
        // A call that needs several rounds counts towards the limits once. But if it was counted as
        // something else and now turns out to be an acquire, it must also pass the limits of
        // acquires.
        let was_counted = progress
            .intent
            .is_some_and(|earlier| earlier == Intent::Acquire || intent != Intent::Acquire);
        if !was_counted {
            progress.intent = Some(intent);
            if let Err(problem) = self.pipeline.check_limits(intent) {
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

/// Maximum actions of one call that find other states than it needs. A command without a script
/// rarely has more than one.
const CONFLICTS_MAX: u32 = 8;

/// A call, and its progress.
pub(crate) struct Progress<'a> {
    pub(crate) call: Call<'a>,
    /// The reply, once the call is finished.
    pub(crate) reply: Option<Result<Reply, Problem>>,
    /// The purpose under which the limits have counted the call; `None` if it has needed no action.
    pub(crate) intent: Option<Intent>,
    /// The states that the last action has found, in the order of the call's targets.
    pub(crate) states: Vec<TargetState>,
    pub(crate) has_written: bool,
    /// The plan for the next round, if the last one has made it.
    next_plan: Option<Plan>,
    /// The number of keys for which memory is reserved.
    reserved_keys: usize,
    is_paid: bool,
    conflicts: u32,
}

impl<'a> Progress<'a> {
    pub(crate) fn new(call: Call<'a>) -> Self {
        Self {
            call,
            reply: None,
            intent: None,
            states: Vec::new(),
            has_written: false,
            next_plan: None,
            reserved_keys: 1,
            is_paid: false,
            conflicts: 0,
        }
    }

    fn targets(&self) -> impl Iterator<Item = &Target> {
        self.call.ordered_targets()
    }

    /// Takes the result of [`Call::verify`].
    fn conclude(&mut self, verified: Result<Option<Plan>, Error>) {
        self.conflicts += 1;
        match verified {
            Ok(Some(Plan { steps: None, reply })) => self.reply = Some(Ok(reply)),
            Err(error) => self.fail(error),
            Ok(_) if self.conflicts > CONFLICTS_MAX => {
                let reason = "other clients keep changing these locks, or wait for them";
                self.fail(Error::Refused("TRYAGAIN", reason.into()));
            }
            Ok(plan) => self.next_plan = plan,
        }
    }

    fn fail(&mut self, error: Error) {
        self.reply = Some(Ok(Reply::Error(error)));
    }
}

/// The most calls that are planned together. Their keys take memory before it is reserved.
const GROUP_CALLS_MAX: usize = 16;

/// The keys that earlier calls use in a round. A key is `true` if later calls must wait for it.
#[derive(Default)]
struct Claims(BTreeMap<Target, bool>);

impl Claims {
    fn blocks(&self, progress: &Progress<'_>, has_writes: bool) -> bool {
        let mut claims = progress.targets().filter_map(|target| self.0.get(target));
        claims.any(|is_exclusive| *is_exclusive || has_writes)
    }

    fn add(&mut self, progress: &Progress<'_>, is_exclusive: bool) {
        let claims = progress.targets().map(|key| (key.clone(), is_exclusive));
        self.0.extend(claims);
    }

    /// Returns the number of the next `calls` to plan together, so that their scripts share one trip to
    /// another thread. A group ends before the second user of a new key, which may have to wait.
    fn group_len(&self, calls: &[&mut Progress<'_>]) -> usize {
        let mut new = BTreeSet::new();
        let group = calls.iter().take(GROUP_CALLS_MAX).take_while(|&progress| {
            let is_first = !progress.targets().any(|key| new.contains(key));
            new.extend(progress.targets().filter(|key| !self.0.contains_key(key)));
            is_first
        });
        group.count()
    }
}
