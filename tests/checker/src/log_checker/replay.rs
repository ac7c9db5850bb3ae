//! Replays the committed log through the reference model, and checks each reply at its entry.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use evermind_lock::command::{Action, Command, OpId};
use evermind_lock::names::TenantId;
use evermind_lock::outcome::{Event, HeldReason, Outcome, Refusal};
use evermind_lock::table::EntryContext;

use super::answers::{Answers, Candidate};
use super::coverage::Coverage;
use super::events::Events;
use super::logged::{Logged, LoggedOp, Names, logged_uuid};
use super::sessions::{self, Decided};
use super::{broken, expected_reply, freezes, redis};
use crate::check::Check;
use crate::committed::{Committed, CommittedEntry};
use crate::freezes::FreezeRules;
use crate::history::{History, Record};
use crate::pools::PoolRules;
use crate::spec::{Model, Overdue, Step};
use crate::verdict::Verdict;

/// The end of a wait, and its notification.
#[derive(Debug, Clone, Copy)]
pub(super) struct Ending {
    pub(super) operation: OpId,
    /// Cluster time at which it was due.
    pub(super) due_ms: u64,
    /// Number of due expiries and grants that may be processed before it.
    pub(super) overdue: u64,
    pub(super) index: u64,
    pub(super) is_grant: bool,
}

#[derive(Debug, Default)]
pub(super) struct Replay<'a> {
    pub(super) names: Names<'a>,
    pub(super) first_index: u64,
    pub(super) operations: BTreeMap<OpId, Logged>,
    /// The operations of each uuid on each lock, in the order of the log.
    of_uuid: HashMap<(String, String), Vec<OpId>>,
    /// Cluster time after each entry.
    pub(super) now_ms: Vec<u64>,
    /// The backlog before each entry.
    backlogs: Vec<Overdue>,
    /// For each entry: true if it has a valid timestamp.
    pub(super) stamped: Vec<bool>,
    /// The term of each entry.
    pub(super) terms: Vec<u64>,
    /// The operation that answered each record.
    pub(super) answered_by: Vec<Option<OpId>>,
    /// Acquires that were abandoned because their client disconnected, with the log index.
    pub(super) abandoned: Vec<(u64, OpId)>,
    /// Acquires that their node resumed in another operation, which answers the request.
    pub(super) resumed: BTreeSet<OpId>,
    /// Requests dropped because their node was unreachable for too long, with the log index.
    pub(super) dropped: Vec<(u64, OpId)>,
    /// The ends of all waits, in the order of the log.
    pub(super) endings: Vec<Ending>,
    /// The operations on sessions, by log index.
    pub(super) sessions: BTreeMap<u64, Vec<Decided>>,
    /// The conditional actions, in the order of the log.
    pub(super) conditionals: Vec<redis::Entry>,
    /// The changes of freezes and the admissions, in the order of the log.
    pub(super) freeze_changes: Vec<freezes::Entry>,
    pub(super) freezes: FreezeRules,
    /// The events that watchers must receive.
    pub(super) events: Events,
    pub(super) coverage: Coverage,
    pools: PoolRules,
    pub(super) model: Model,
}

impl Replay<'_> {
    /// The operations that may belong to a record, by lock and uuid.
    pub(super) fn operations_of(&self, record: &Record) -> &[OpId] {
        let uuid = (
            record.first_key().to_owned(),
            logged_uuid(record).to_owned(),
        );
        self.of_uuid.get(&uuid).map_or(&[], Vec::as_slice)
    }

    /// The first log entry of the operation that answered a record.
    pub(super) fn own_index(&self, record: usize) -> Option<u64> {
        let operation = self.answered_by[record]?;
        Some(self.operations.get(&operation)?.index)
    }

    /// The position of an entry in the vectors above.
    pub(super) fn position(&self, index: u64) -> Option<usize> {
        let position = usize::try_from(index.checked_sub(self.first_index)?).ok()?;
        (position < self.now_ms.len()).then_some(position)
    }
}

/// Replays the log, and calls `look` after each entry.
pub(super) fn run<'a>(
    history: &'a History,
    committed: &Committed,
    verdict: &mut Verdict,
    mut look: impl FnMut(EntryContext, &Replay<'a>),
) -> Replay<'a> {
    let mut answers = Answers::new(history, committed, verdict);
    let mut replay = Replay {
        names: Names::new(&history.records),
        first_index: committed.first_index(),
        answered_by: vec![None; history.records.len()],
        model: committed.model(),
        ..Replay::default()
    };
    for entry in committed.iter() {
        let at = entry.at;
        let candidates = replay.apply(entry, verdict);
        answers.check(at.log_index, &candidates, history, &mut replay, verdict);
        look(at, &replay);
    }
    answers.finish(history, &mut replay, verdict);
    replay
}

impl Replay<'_> {
    /// Applies an entry. Returns the replies that it causes.
    fn apply(&mut self, entry: CommittedEntry, verdict: &mut Verdict) -> Vec<Candidate> {
        let CommittedEntry { at, command } = entry;
        let stamp = at.stamp.filter(|stamp| stamp.term == at.term);
        self.count_faults_under_closed_locks(at, command.as_ref(), verdict);
        self.stamped.push(stamp.is_some());
        self.terms.push(at.term);
        if let Some(command) = &command {
            self.note(command, at.log_index, verdict);
            self.coverage.action(&command.action);
        }
        let operation = command.as_ref().and_then(|command| command.operation);
        let action = command.as_ref().map(|command| command.action.clone());
        let mut step = self.model.apply(at, command);
        self.pools
            .check(at.log_index, &self.model, &step.lock_events, verdict);
        // A duplicate of an operation decides nothing.
        let decision = step.decision.as_ref();
        let is_first = decision.is_some_and(|decision| decision.log_index == at.log_index);
        let decided = action.as_ref().filter(|_| is_first);
        self.freezes
            .check(at.log_index, decided, &step.lock_events, verdict);
        if let Some(action) = decided {
            self.coverage.situations(action, &step, &self.model);
        }
        self.events
            .add(at.log_index, std::mem::take(&mut step.lock_events));
        self.names.learn(&self.model);
        self.now_ms.push(self.model.now_ms());
        self.backlogs.push(std::mem::take(&mut step.overdue));
        let mut candidates = Vec::new();
        if let Some(decision) = &step.decision {
            self.coverage.outcome(&decision.outcome);
            if let Some(action) = decided {
                let change =
                    freezes::Entry::of(at.log_index, action, &decision.outcome, &self.model);
                self.freeze_changes.extend(change);
            }
            if let Some(operation) = operation
                && is_first
            {
                let outcome = decision.outcome.clone();
                if let Some(decided) = action.as_ref().and_then(|a| sessions::of(a, &outcome)) {
                    self.sessions.insert(at.log_index, decided);
                }
                if let (Some(Action::Conditional(action)), Outcome::Compared(compared)) =
                    (&action, &outcome)
                {
                    self.conditionals.push(redis::Entry {
                        index: at.log_index,
                        action: action.clone(),
                        compared: compared.clone(),
                    });
                }
                self.end(operation.id, &outcome, step.repeated);
                candidates.push(Candidate {
                    operation: operation.id,
                    outcome,
                    repeated: step.repeated,
                });
            }
        }
        self.events(at.log_index, step, &mut candidates);
        match action {
            Some(Action::Reattach(attachment)) => self.returned(attachment.operation),
            Some(Action::Abandon(attachment)) => {
                let now_ms = self.model.now_ms();
                if let Some(logged) = self.operations.get_mut(&attachment.operation) {
                    logged.given_up_ms.get_or_insert(now_ms);
                }
                self.returned(attachment.operation);
            }
            _ => {}
        }
        candidates
    }

    /// Counts the first entry of a new leader or of a restarted node, if a freeze, a stage or a
    /// forced release keeps a lock closed.
    fn count_faults_under_closed_locks(
        &self,
        at: EntryContext,
        command: Option<&Command>,
        verdict: &mut Verdict,
    ) {
        let is_new_term = self.terms.last() != Some(&at.term);
        let operation = command.and_then(|command| command.operation);
        let is_restart = operation.is_some_and(|operation| {
            let known = self.model.incarnation_of(operation.id.node);
            known.is_some_and(|known| known < operation.id.incarnation)
        });
        for (is_first, fault) in [(is_new_term, "leader"), (is_restart, "restart")] {
            if is_first && self.freezes.has_active() {
                verdict.count_reached(&format!("freeze outlasts a {fault}"));
            }
            if is_first && self.model.has_live_stage() {
                verdict.count_reached(&format!("stage outlasts a {fault}"));
            }
            if is_first && self.model.has_forced_grant() {
                verdict.count_reached(&format!("forced release outlasts a {fault}"));
            }
        }
    }

    fn events(&mut self, index: u64, step: Step, candidates: &mut Vec<Candidate>) {
        for event in step.events {
            self.coverage.event(&event);
            match event {
                Event::WaitEnded {
                    operation,
                    resource,
                    outcome,
                } => {
                    self.end(operation, &outcome, false);
                    if is_dropped(&outcome) {
                        self.dropped.push((index, operation));
                    }
                    if let Some(due_ms) = step.due_ms.get(&operation) {
                        self.endings.push(Ending {
                            operation,
                            due_ms: *due_ms,
                            overdue: self.ahead_since(*due_ms, &resource.tenant, &outcome),
                            index,
                            is_grant: outcome.granted().is_some(),
                        });
                    }
                    candidates.push(Candidate {
                        operation,
                        outcome,
                        repeated: false,
                    });
                }
                Event::Detached { operation } => {
                    let now_ms = self.model.now_ms();
                    if let Some(logged) = self.operations.get_mut(&operation) {
                        logged.left = true;
                        logged.detached.push((now_ms, None));
                    }
                }
            }
        }
    }

    /// Returns the largest backlog that was ahead of a wait since it became due. The last entry
    /// alone does not show the work that the entries before it have done.
    fn ahead_since(&self, due_ms: u64, tenant: &TenantId, outcome: &Outcome) -> u64 {
        let first = self.now_ms.partition_point(|now_ms| *now_ms < due_ms);
        let backlogs = self.backlogs[first..].iter();
        let ahead = backlogs.map(|backlog| backlog.ahead_of(tenant, outcome));
        ahead.max().unwrap_or_default()
    }

    /// Records an operation at its first entry. Later entries with its id must be identical.
    fn note(&mut self, command: &Command, index: u64, verdict: &mut Verdict) {
        if let Action::Abandon(attachment) = &command.action {
            if let Some(logged) = self.operations.get_mut(&attachment.operation) {
                logged.left = true;
            }
            self.abandoned.push((index, attachment.operation));
        }
        let Some((operation, logged)) = Logged::new(index, command, &self.names) else {
            return;
        };
        if let Some(first) = self.operations.get(&operation) {
            if !first.is_same_request(&logged) {
                let what = format!(
                    "operation {operation:?} is {:?} of {:?} in entry {}, and {:?} of {:?} in entry {index}",
                    first.op, first.lock, first.index, logged.op, logged.lock
                );
                broken(verdict, Check::ExactlyOnce, what);
            }
            return;
        }
        if matches!(command.action, Action::Resume(_)) {
            self.note_resumed(operation, &logged, verdict);
        }
        let uuid = (logged.lock.clone(), logged.uuid.clone());
        self.of_uuid.entry(uuid).or_default().push(operation);
        self.operations.insert(operation, logged);
    }

    /// A node resumes an operation of its own, and each only once. Both belong to one request.
    fn note_resumed(&mut self, operation: OpId, logged: &Logged, verdict: &mut Verdict) {
        let from = OpId {
            sequence: 0,
            ..operation
        };
        let mut earlier = self.operations.range(from..operation);
        let first = earlier.rfind(|(id, other)| {
            !self.resumed.contains(id)
                && other.claimed_by.is_none()
                && other.is_same_request(logged)
        });
        if let Some((first, _)) = first {
            let first = *first;
            self.resumed.insert(first);
            return;
        }
        let what = format!(
            "entry {} resumes an acquire of {:?} that no client of the node waits for",
            logged.index, logged.lock
        );
        broken(verdict, Check::ExactlyOnce, what);
    }

    fn end(&mut self, operation: OpId, outcome: &Outcome, repeated: bool) {
        let now_ms = self.model.now_ms();
        let Some(logged) = self.operations.get_mut(&operation) else {
            return;
        };
        if *outcome == Outcome::Queued {
            logged.was_queued = true;
        } else if logged.ended_ms.is_none() {
            logged.ended_ms = Some(now_ms);
            logged.is_stale = *outcome == Outcome::Stale;
            let is_effect = outcome.granted().is_some()
                || matches!(
                    outcome,
                    Outcome::Extended { .. }
                        | Outcome::Released { .. }
                        | Outcome::ReleaseDeferred { .. }
                        | Outcome::WaitCancelled
                );
            if logged.op == LoggedOp::Release {
                logged.release_reply = expected_reply::reply(outcome);
            }
            logged.took_effect = is_effect && !repeated;
            self.returned(operation);
        }
    }

    fn returned(&mut self, operation: OpId) {
        let now_ms = self.model.now_ms();
        let logged = self.operations.get_mut(&operation);
        if let Some((_, until @ None)) = logged.and_then(|logged| logged.detached.last_mut()) {
            *until = Some(now_ms);
        }
    }
}

fn is_dropped(outcome: &Outcome) -> bool {
    let Outcome::Refused(Refusal::LockHeld { reason, .. }) = outcome else {
        return false;
    };
    *reason == HeldReason::Detached
}
