//! A command, a script or a transaction, and the conditional actions that decide it.
//!
//! [`Call::plan`] runs the call on a copy of the locks that may be stale. If the planned writes are
//! applied, the copy was right. Otherwise [`Call::verify`] runs it on the true states, unless it has
//! written nothing and has already seen them.
//!
//! For example, `SET a 1 NX PX 900` finds `a` free in the copy, and plans to create `a` if it is
//! still free. If another client was faster, the action changes nothing and returns the state of
//! `a`. The second run then finds `a` held, and replies with null.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use evermind_admission::Priority;
use evermind_api::Intent;
use evermind_lock::command::{KeyId, LicenceId};
use evermind_lock::conditional::{Compared, Effect, Expected, Step, Steps, Target, TargetState};
use evermind_lock::names::LockValue;

use crate::commands::Command;
use crate::error::Error;
use crate::multi::{Queue, Watched};
use crate::names;
use crate::renewal;
use crate::resp::Reply;
use crate::scripts::{Script, ScriptPool, Wait};
use crate::transaction::{BufferedKey, Transaction, View};

type Words<'a> = &'a [&'a [u8]];

/// The work of a [`Call`].
pub(crate) enum Body<'a> {
    Command(&'static Command, Words<'a>),
    Script {
        script: Script,
        keys: Words<'a>,
        args: Words<'a>,
    },
    Watch(Words<'a>),
    Exec(Queue, Watched),
    /// A command that is invalid whatever the state of the locks.
    Invalid(Error),
}

/// The place where a call's script runs.
#[derive(Clone, Copy)]
pub(crate) struct Host<'a> {
    pub(crate) scripts: &'a ScriptPool,
    pub(crate) payer: (LicenceId, KeyId),
    /// The longest wait for a plan to begin.
    pub(crate) timeout: Duration,
}

/// The result of a run on a copy of the locks.
pub(crate) struct Plan {
    /// The action to propose; `None` if the reply is final, because it depends on no lock.
    pub(crate) steps: Option<Steps>,
    /// The reply, if the action has writes and is applied.
    pub(crate) reply: Reply,
}

/// The grant that a call makes if all its keys are free.
pub(crate) struct GrantIfFree {
    pub(crate) value: LockValue,
    lease_ms: u64,
}

pub(crate) struct Call<'a> {
    pub(crate) body: Body<'a>,
    database: u16,
    /// The rank of the call's script among those of its API key.
    priority: Priority,
    /// The keys of all runs so far. Each action has a step for each, so that the runs converge.
    targets: BTreeMap<Target, Option<GrantIfFree>>,
    /// The keys that a script names. A later run may use them, so they count for the order.
    declared: Vec<Target>,
    /// True once the call has run with all keys free.
    is_probed: bool,
    /// The cluster time of the call's first entry, in ms.
    began_ms: Option<u64>,
    /// The run of the last plan and its reply, if it has only read.
    reading: Option<(Transaction, Reply)>,
}

impl<'a> Call<'a> {
    pub(crate) fn new(body: Body<'a>, database: u16, priority: Priority) -> Self {
        let names = match body {
            Body::Script { keys, .. } => keys,
            _ => &[],
        };
        let declared = names.iter().map(|name| names::target(database, "", name));
        Self {
            body,
            database,
            priority,
            declared: declared.filter_map(Result::ok).collect(),
            targets: BTreeMap::new(),
            is_probed: false,
            began_ms: None,
            reading: None,
        }
    }

    /// Returns the keys of the last action, in the order of its steps.
    pub(crate) fn targets(&self) -> &BTreeMap<Target, Option<GrantIfFree>> {
        &self.targets
    }

    /// Frees the memory of the keys of a call that is refused.
    pub(crate) fn forget_targets(&mut self) {
        self.targets.clear();
        self.reading = None;
    }

    /// Returns the keys on which the call keeps its order with other calls, some of them twice.
    pub(crate) fn ordered_targets(&self) -> impl Iterator<Item = &Target> {
        self.targets.keys().chain(&self.declared)
    }

    /// Returns the purpose of the call, given its latest `steps`.
    pub(crate) fn intent(&self, steps: Option<&Steps>) -> Intent {
        let steps = steps.map_or(&[][..], Steps::as_slice);
        let has = |is_match: fn(&Step) -> bool| steps.iter().any(is_match);
        // A script may acquire a free lock, but renew or release its own. If this run does the
        // latter, it is not an acquire attempt. The quota counts attempts in the same way.
        let is_attempt = |step: &Step| {
            step.may_grant() && matches!(step.effect, Effect::Read | Effect::Create { .. })
        };
        match &self.body {
            _ if has(is_attempt) => Intent::Acquire,
            _ if has(|step| step.effect == Effect::Release) => Intent::Release,
            _ if has(|step| step.effect != Effect::Read) => Intent::Extend,
            Body::Command(command, _) => command.intent,
            Body::Script { script, .. } => script.intent(),
            // Both are part of a holder's renewal or release.
            Body::Watch(_) | Body::Exec(..) => Intent::Extend,
            Body::Invalid(_) => Intent::Read,
        }
    }

    /// Runs the call on `view`. Fails if its script cannot begin in time.
    pub(crate) async fn plan(&mut self, host: Host<'_>, view: &View) -> Result<Plan, Error> {
        let wait = Wait::to_begin(self.priority, host.timeout);
        let (tx, reply) = self.run(host, wait, view.clone(), false).await?;
        if !self.is_probed && !tx.only_releases() {
            self.find_grants_if_free(host, view, &tx).await?;
            self.is_probed = true;
        }
        let plan = self.compare_and_set(&tx, reply);
        // A script that has failed near its limit of CPU time may succeed in another run.
        let is_reading = !tx.has_writes() && !matches!(plan.reply, Reply::Error(_));
        self.reading = is_reading.then(|| (tx, plan.reply.clone()));
        Ok(plan)
    }

    fn compare_and_set(&mut self, tx: &Transaction, reply: Reply) -> Plan {
        for target in tx.keys().keys() {
            self.targets.entry(target.clone()).or_default();
        }
        if self.targets.is_empty() {
            return Plan { steps: None, reply };
        }
        let has_writes = tx.has_writes();
        let steps = self.targets.iter().map(|(target, tried)| {
            let change = has_writes.then(|| tx.change(target)).flatten();
            let (expected, effect) = change.unwrap_or((Expected::Any, Effect::Read));
            Step {
                target: target.clone(),
                expected,
                effect,
                try_lease_ms: tried.as_ref().map(|tried| tried.lease_ms),
            }
        });
        match Steps::try_from(steps.collect::<Vec<_>>()) {
            Ok(steps) => Plan {
                steps: Some(steps),
                reply,
            },
            Err(invalid) => Plan {
                steps: None,
                reply: match reply {
                    Reply::Error(error) if error.is_refusal() => Reply::Error(error),
                    _ => Reply::Error(Error::Limit(invalid.to_string())),
                },
            },
        }
    }

    /// Notes the locks that the call acquires if all keys are free. Its writes do not show that:
    /// after a restore, the acquire of a client whose old grant is back looks like a renewal.
    async fn find_grants_if_free(
        &mut self,
        host: Host<'_>,
        view: &View,
        first: &Transaction,
    ) -> Result<(), Error> {
        let probe;
        let is_probe = first.keys().values().all(BufferedKey::was_free)
            && !matches!(self.body, Body::Exec(..));
        let tx = if is_probe {
            first
        } else {
            evermind_lock::mutant!(AbsentRunSkipped: return Ok(()));
            let all_free = View {
                read: Arc::new(|_| TargetState::Free),
                ..view.clone()
            };
            probe = self.run(host, Wait::ToFinish, all_free, true).await?.0;
            &probe
        };
        for (target, key) in tx.keys() {
            if let (None, Effect::Create { value, lease_ms }) = (target.receipt, key.effect()) {
                let tried = GrantIfFree {
                    value: value.clone(),
                    lease_ms: *lease_ms,
                };
                self.targets.insert(target.clone(), Some(tried));
            }
        }
        Ok(())
    }

    /// Runs the call on the states that its last action has found, with the rest of `view`. That action
    /// has made no change, or is the `prolongation`. Returns a plan without steps if the reply is final,
    /// and `None` if the call must be planned again.
    pub(crate) async fn verify(
        &mut self,
        host: Host<'_>,
        view: &View,
        compared: &Compared,
        prolongation: Option<&Steps>,
    ) -> Result<Option<Plan>, Error> {
        // The outcome of a duplicate has no states.
        if compared.states.len() != self.targets.len() {
            return Ok(None);
        }
        let began_ms = *self.began_ms.get_or_insert(compared.now_ms);
        if let Some((tx, reply)) = self.reading.take()
            && (self.targets.keys().zip(&compared.states)).all(|(target, state)| {
                (tx.keys().get(target)).is_none_or(|key| key.is_repeatable_on(state))
            })
        {
            return Ok(Some(Plan { steps: None, reply }));
        }
        let targets = self.targets.keys().cloned();
        let states: BTreeMap<_, _> = targets.zip(compared.states.iter().cloned()).collect();
        let view = View {
            read: Arc::new(move |target| states.get(target).cloned().unwrap_or(TargetState::Free)),
            now_ms: compared.now_ms,
            ..view.clone()
        };
        let (tx, reply) = self.run(host, Wait::ToFinish, view, false).await?;
        if !tx.keys().keys().all(|key| self.targets.contains_key(key)) {
            return Ok(None);
        }
        let is_complete = |steps| renewal::is_complete(&tx, steps, &compared.states, began_ms);
        if !tx.has_writes() || prolongation.is_some_and(is_complete) {
            return Ok(Some(Plan { steps: None, reply }));
        }
        if !self.is_probed || self.targets.len() == 1 || self.targets.values().any(Option::is_some)
        {
            return Ok(None);
        }
        let steps = renewal::prolongation(&tx, self.targets.keys(), prolongation);
        Ok(steps.is_some().then_some(Plan { steps, reply }))
    }

    async fn run(
        &self,
        host: Host<'_>,
        wait: Wait,
        view: View,
        is_probe: bool,
    ) -> Result<(Transaction, Reply), Error> {
        let mut tx = Transaction::new(view, self.database);
        let reply = match &self.body {
            Body::Command(command, args) => command.run(&mut tx, args),
            Body::Script { script, keys, args } => {
                let owned =
                    |words: Words<'_>| words.iter().map(|word| word.to_vec()).collect::<Vec<_>>();
                let script = script.clone();
                let keys = owned(keys);
                let args = owned(args);
                let reply;
                (tx, reply) = (host.scripts)
                    .run(host.payer, wait, move |lua| {
                        lua.run(&script, &keys, &args, tx)
                    })
                    .await?;
                reply
            }
            Body::Watch(names) => names
                .iter()
                .try_for_each(|name| tx.key(name).map(drop))
                .map(|()| Reply::OK),
            Body::Exec(queue, watched) => queue.execute(watched, &mut tx, is_probe),
            Body::Invalid(error) => Err(error.clone()),
        };
        let reply = reply.and_then(|reply| tx.check_writes().map(|()| reply));
        let reply = reply.unwrap_or_else(|error| {
            tx.roll_back();
            Reply::Error(error)
        });
        Ok((tx, reply))
    }
}
