//! Decides the calls of a pipeline, in rounds whose actions share a log sync.
//!
//! Calls on the same key take effect in order. Within a round, a key therefore has either one call
//! that plans to write, or any number that do not: the callers that share a connection then poll a
//! held lock together, and do not delay the holders of other locks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use evermind_api::{Backend, Clock, Intent, Pipeline, Problem};
use evermind_lock::conditional::{Compared, Steps, Target, TargetState};
use evermind_lock::names::Owner;
use futures_util::future::join_all;
use tokio::time::Instant;

use crate::call::{Body, Call, Host, Plan};
use crate::error::Error;
use crate::resp::Reply;
use crate::scripts::{Interpreters, ScriptPermit};
use crate::transaction::View;

/// Maximum actions of one call that find other states than it needs. A command without a script
/// rarely has more than one.
const CONFLICTS_MAX: u32 = 8;
/// The time of one run of a call that its connection's turn has paid for.
const INCLUDED_TIME: Duration = Duration::from_micros(25);
/// A pipeline pays for further time once it has used this much.
const UNPAID_TIME_MAX: Duration = Duration::from_micros(200);
/// The time that starting one operation takes, in µs.
const OPERATION_US: u128 = 5;

/// A call, and its progress.
pub(crate) struct Progress<'a> {
    pub(crate) call: Call<'a>,
    /// The reply, once the call is finished.
    pub(crate) reply: Option<Result<Reply, Problem>>,
    /// The purpose for which the call was admitted; `None` if it has needed no action.
    pub(crate) intent: Option<Intent>,
    /// The states that the last action has found, in the order of the call's targets.
    pub(crate) states: Vec<TargetState>,
    pub(crate) has_written: bool,
    /// The plan for the next round, if the last one has made it.
    next_plan: Option<Plan>,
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
            is_paid: false,
            conflicts: 0,
        }
    }

    fn targets(&self) -> impl Iterator<Item = &Target> {
        self.call.ordered_targets()
    }
}

/// The plan of a call that is part of a round.
struct Proposed {
    /// The reply, if the action has writes.
    reply: Option<Reply>,
    may_grant: bool,
}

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
}

pub(crate) struct Rounds<'a, B> {
    pub(crate) pipeline: &'a mut Pipeline<B>,
    pub(crate) interpreters: &'a Interpreters,
    /// The owner label of new grants.
    pub(crate) owner: Option<&'a Owner>,
    pub(crate) began: Instant,
    pub(crate) unpaid: Duration,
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
        let read = Arc::new(self.pipeline.reader());
        let mut claims = Claims::default();
        let mut actions = Vec::new();
        let mut proposals = Vec::new();
        for progress in open.iter_mut() {
            let mut proposed = None;
            let permit = if claims.blocks(progress, false) {
                None
            } else {
                self.wait_for_share(progress).await
            };
            let began = Instant::now();
            if let Some(_permit) = permit {
                let view = View {
                    read: read.clone(),
                    now_ms: self.pipeline.now_ms(Clock::Current),
                    wall_ms: self.pipeline.now_ms(Clock::Wall),
                };
                if let Some((steps, reply)) = self.plan(progress, &view, &claims) {
                    proposed = Some(Proposed {
                        reply: steps.has_writes().then_some(reply),
                        may_grant: steps.may_grant(),
                    });
                    actions.push((steps, progress.is_paid));
                }
            }
            if progress.reply.is_none() {
                let is_read = proposed.as_ref().is_some_and(|plan| plan.reply.is_none());
                claims.add(progress, !is_read);
            }
            proposals.push(proposed);
            self.pay_for_time(began).await;
        }

        let decide = |(steps, is_paid)| self.pipeline.decide(steps, self.owner, is_paid);
        let mut outcomes = join_all(actions.into_iter().map(decide)).await.into_iter();

        let mut unfit = None;
        let mut unfinished = BTreeSet::new();
        for (progress, proposed) in open.iter_mut().zip(proposals) {
            if let Some(proposed) = proposed {
                let is_next = !progress.targets().any(|key| unfinished.contains(key));
                match outcomes.next().expect("each action has an outcome") {
                    Ok(compared) => self.conclude(progress, proposed, compared, is_next).await,
                    Err(problem) => {
                        if problem.is_node_unfit() {
                            unfit.get_or_insert_with(|| problem.clone());
                        }
                        progress.reply = Some(Err(problem));
                    }
                }
            }
            if progress.reply.is_none() {
                unfinished.extend(progress.targets().cloned());
            }
        }
        unfit
    }

    /// Returns the call's action and its reply, unless the call must wait, or is finished without one.
    fn plan(
        &mut self,
        progress: &mut Progress<'_>,
        view: &View,
        claims: &Claims,
    ) -> Option<(Steps, Reply)> {
        let reserved = progress.call.targets().len().max(1);
        let plan = progress.next_plan.take();
        let Plan { steps, reply } = plan.unwrap_or_else(|| progress.call.plan(self.host(), view));
        // A short script can use many long keys.
        if let added @ 1.. = progress.call.targets().len().saturating_sub(reserved)
            && let Err(problem) = self.pipeline.reserve_keys(added)
        {
            progress
                .intent
                .get_or_insert(progress.call.intent(steps.as_ref()));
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
        let intent = progress.call.intent(Some(&steps));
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

    /// Takes the outcome of a call's action. Unless the call `is_next` on its keys, an earlier call
    /// has yet to take effect, so the states that it has found do not count.
    async fn conclude(
        &mut self,
        progress: &mut Progress<'_>,
        proposed: Proposed,
        compared: Compared,
        is_next: bool,
    ) {
        progress.is_paid |= proposed.may_grant;
        let mut reply = proposed.reply.filter(|_| compared.is_applied);
        progress.has_written = reply.is_some();
        if reply.is_none() && is_next {
            let Some(permit) = self.wait_for_share(progress).await else {
                return;
            };
            let began = Instant::now();
            let wall_ms = self.pipeline.now_ms(Clock::Wall);
            match progress.call.verify(self.host(), &compared, wall_ms) {
                Some(plan) if plan.steps.is_none() => reply = Some(plan.reply),
                plan => progress.next_plan = plan,
            }
            drop(permit);
            self.pay_for_time(began).await;
            progress.conflicts += 1;
            if progress.conflicts > CONFLICTS_MAX {
                reply.get_or_insert(Reply::Error(Error::Refused(
                    "TRYAGAIN",
                    "other clients keep changing these locks, or wait for them".into(),
                )));
            }
        }
        progress.states = compared.states;
        progress.reply = reply.map(Ok);
    }

    /// Lets other tenants have a turn after slow work. The size of a command does not show its work,
    /// and a node that is short of CPU never reaches a tenant's share of it.
    async fn pay_for_time(&mut self, began: Instant) {
        self.unpaid += began.elapsed().saturating_sub(INCLUDED_TIME);
        if self.unpaid >= UNPAID_TIME_MAX {
            let cost = std::mem::take(&mut self.unpaid).as_micros() / OPERATION_US;
            let cost = usize::try_from(cost).unwrap_or(usize::MAX);
            self.pipeline.wait_for_turn(cost).await;
        }
    }

    /// Waits until the call may run. Returns `None` if it is refused instead.
    async fn wait_for_share(&self, progress: &mut Progress<'_>) -> Option<ScriptPermit> {
        if !matches!(progress.call.body, Body::Script { .. }) {
            return Some(ScriptPermit::default());
        }
        let tenant = self.pipeline.tenant();
        let permit = self.interpreters.wait_for_share(tenant, self.began).await;
        permit
            .map_err(|error| progress.reply = Some(Ok(Reply::Error(error))))
            .ok()
    }

    fn host(&self) -> Host<'_> {
        Host {
            interpreters: self.interpreters,
            tenant: self.pipeline.tenant(),
        }
    }
}
