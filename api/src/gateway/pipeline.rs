//! Decides the conditional actions that a connection has sent together.

use std::collections::{HashMap, HashSet};
use std::pin::pin;
use std::time::{Duration, Instant};

use evermind_lock::command::{Action, LockKeys};
use evermind_lock::conditional::{Compared, Conditional, Effect, Expected, When};
use evermind_lock::licence::FoundKey;
use evermind_lock::names::{Key, LockValue};
use evermind_lock::outcome::{Decision, Outcome};
use evermind_protocol::Code;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesOrdered;

use crate::admission::Purpose;
use crate::admission::batches::BatchPermits;
use crate::backend::Backend;
use crate::contract::problem::Problem;
use crate::metrics::http as metrics;
use crate::request::auth::may_acquire;
use crate::request::respond::{self, refused};
use crate::request::state::AppState;

/// A [`Conditional`] without its caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operation {
    /// The locks to compare.
    pub keys: LockKeys,
    /// The values that count as equal.
    pub expected: Expected,
    /// The change to make.
    pub effect: Effect,
}

/// The outcomes of a pipeline. Its operations count towards the tenant's limits until this is
/// dropped.
pub struct Outcomes {
    /// The outcome of each operation, in order. After an operation that ends the connection (see
    /// [`Problem::is_node_unfit`]), the list may end early: the others were not executed.
    pub each: Vec<Result<Compared, Problem>>,
    _permits: BatchPermits,
}

impl Operation {
    /// Returns the value that identifies the client's grant before and after the operation; `None`
    /// if the operation can affect grants with several values.
    fn holder(&self) -> Option<&LockValue> {
        match (&self.expected, &self.effect) {
            (_, Effect::Put(put)) if put.when == When::Absent => Some(&put.value),
            (Expected::Value(value), Effect::Put(put)) if put.value != *value => None,
            (Expected::Value(value), _) => Some(value),
            (Expected::Any | Expected::Prefix(_), _) => None,
        }
    }

    fn purpose(&self) -> Purpose {
        if self.effect.is_by_holder() {
            Purpose::Keep
        } else {
            Purpose::Acquire
        }
    }

    fn label(&self) -> metrics::Operation {
        match &self.effect {
            Effect::Read => metrics::Operation::Read,
            Effect::Release => metrics::Operation::Release,
            effect if effect.may_grant() => metrics::Operation::Acquire,
            _ => metrics::Operation::Extend,
        }
    }
}

/// The keys and holders of the operations in progress.
///
/// Operations reach the log in order, except in a failover or at a tenant's limit. So an operation
/// waits for an earlier one that it may depend on. It does not wait for another holder: the callers
/// that share a connection would otherwise poll one after another, ahead of every release.
#[derive(Default)]
struct InProgress(HashMap<Key, HashSet<Option<LockValue>>>);

impl InProgress {
    fn blocks(&self, operation: &Operation) -> bool {
        let holder = operation.holder().cloned();
        let keys = operation.keys.as_slice().iter();
        keys.filter_map(|key| self.0.get(key))
            .any(|others| holder.is_none() || others.contains(&None) || others.contains(&holder))
    }

    fn add(&mut self, operation: &Operation) {
        for key in operation.keys.as_slice() {
            let holders = self.0.entry(key.clone()).or_default();
            holders.insert(operation.holder().cloned());
        }
    }
}

pub(super) async fn run<B: Backend>(
    state: &AppState<B>,
    caller: &FoundKey,
    operations: Vec<Operation>,
) -> Result<Outcomes, Problem> {
    let note = |problem: &Problem| state.refusal_log.note(caller.licence, problem);
    let may_acquire = may_acquire(caller);
    let count = operations.len();
    let mut permits = state
        .batches
        .reserve(&caller.identity, count, may_acquire)
        .inspect_err(note)
        .inspect_err(|problem| count_refused(state, &operations, problem))?;
    let mut each = Vec::with_capacity(count);
    let mut running = FuturesOrdered::new();
    let mut in_progress = InProgress::default();
    for operation in operations {
        if in_progress.blocks(&operation) {
            each.extend(running.by_ref().collect::<Vec<_>>().await);
            in_progress.0.clear();
            let mut problems = each
                .iter()
                .filter_map(|outcome| Result::as_ref(outcome).err());
            if problems.any(Problem::is_node_unfit) {
                break;
            }
        }
        if count > 1 {
            in_progress.add(&operation);
        }
        // A key that cannot hold locks must not displace extends or releases.
        let purpose = if may_acquire {
            operation.purpose()
        } else {
            Purpose::Acquire
        };
        let admitted = state.policy.check_rate(caller.licence, purpose);
        let admitted = admitted.and_then(|()| permits.add(purpose));
        running.push_back(decide(state, caller, operation, admitted));
    }
    each.extend(running.collect::<Vec<_>>().await);
    Ok(Outcomes {
        each,
        _permits: permits,
    })
}

async fn decide<B: Backend>(
    state: &AppState<B>,
    caller: &FoundKey,
    operation: Operation,
    admitted: Result<(), Problem>,
) -> Result<Compared, Problem> {
    let began = Instant::now();
    let label = operation.label();
    let action = Action::Conditional(Conditional {
        caller: caller.id,
        keys: operation.keys,
        expected: operation.expected,
        effect: operation.effect,
    });
    let decided = async {
        admitted?;
        let deciding = pin!(state.backend.decide_for(&caller.identity, action));
        let Decision { log_index, outcome } =
            respond::decision(state.limits.answer_margin, deciding).await?;
        match outcome {
            Outcome::Compared(compared) => Ok(compared),
            other => Err(refused(state, log_index, other)),
        }
    };
    let decided = decided.await;
    let outcome = match &decided {
        Ok(compared) => outcome_of(label, compared),
        Err(problem) => {
            state.refusal_log.note(caller.licence, problem);
            metrics::Outcome::Failed(problem.code())
        }
    };
    state.http_metrics.count(label, outcome, began.elapsed());
    decided
}

/// Returns the outcome that the same request has over HTTP.
fn outcome_of(label: metrics::Operation, compared: &Compared) -> metrics::Outcome {
    match label {
        _ if compared.changed > 0 => metrics::Outcome::Ok { waited: false },
        metrics::Operation::Read => metrics::Outcome::Ok { waited: false },
        metrics::Operation::Acquire => metrics::Outcome::Failed(Code::LockHeld),
        _ if compared.absent > 0 => metrics::Outcome::Failed(Code::LockNotFound),
        _ => metrics::Outcome::Failed(Code::NotOwner),
    }
}

pub(super) fn count_refused<B>(state: &AppState<B>, operations: &[Operation], problem: &Problem) {
    let outcome = metrics::Outcome::Failed(problem.code());
    for operation in operations {
        let label = operation.label();
        state.http_metrics.count(label, outcome, Duration::ZERO);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests;
