//! W0, W3 and W4 for sessions. One log entry can decide the keep-alives of many sessions.

use std::collections::BTreeMap;

use evermind_lock::command::{Action, SessionStep};
use evermind_lock::outcome::Outcome;

use super::logged::session_text;
use super::replay::Replay;
use super::{broken, expected_reply};
use crate::check::Check;
use crate::history::sessions::SessionOp;
use crate::history::{History, NOT_CLOSED, Op, Record, Reply};
use crate::rules::describe;
use crate::verdict::Verdict;

/// The reference model's outcome for one operation on a session.
#[derive(Debug, Clone)]
pub(super) struct Decided {
    op: SessionOp,
    /// The id of the session; empty for a forced close, which has only its name.
    id: String,
    outcome: Outcome,
}

/// The operations on sessions in an entry; `None` for other entries.
pub(super) fn of(action: &Action, outcome: &Outcome) -> Option<Vec<Decided>> {
    let one = |op, id| {
        let outcome = outcome.clone();
        Some(vec![Decided { op, id, outcome }])
    };
    match (action, outcome) {
        // A duplicate of an operation that has been answered, or an operation of a restarted node.
        (_, Outcome::Stale) => None,
        (Action::KeepSessions(all), _) => {
            let decided = all.iter().enumerate().map(|(place, (_, id))| Decided {
                op: SessionOp::KeepAlive,
                id: session_text(*id),
                outcome: match outcome {
                    Outcome::SessionsKept(kept) => kept[place]
                        .clone()
                        .map_or_else(Outcome::Refused, |expires_in_ms| Outcome::SessionOpen {
                            expires_in_ms,
                        }),
                    of_all => of_all.clone(),
                },
            });
            Some(decided.collect())
        }
        (Action::Session(command), _) => {
            let op = match command.step {
                SessionStep::Open { ttl_ms, .. } => SessionOp::Open { ttl_ms },
                SessionStep::KeepAlive | SessionStep::KeepSupervised => SessionOp::KeepAlive,
                SessionStep::Close | SessionStep::CloseSupervised(_) => SessionOp::Close,
            };
            match outcome {
                Outcome::SessionOpenedBefore { id, .. } => one(op, session_text(*id)),
                _ => one(op, session_text(command.id)),
            }
        }
        (Action::CloseSession(close) | Action::CloseSessionBy(close, _), _) => {
            let name = format!("ses_{}", close.number);
            let is_immediate = close.is_immediate;
            one(SessionOp::ForceClose { name, is_immediate }, String::new())
        }
        _ => None,
    }
}

impl Decided {
    /// Returns `true` if `record` may be the request for this operation. The client of a failed
    /// open has no id.
    fn is_of(&self, record: &Record) -> bool {
        matches!(&record.op, Op::Session(op) if *op == self.op)
            && (self.id == record.uuid || self.id.is_empty() || record.uuid.is_empty())
    }

    fn explains(&self, record: &Record) -> bool {
        match (&self.outcome, &record.reply) {
            (
                Outcome::SessionOpen { expires_in_ms }
                | Outcome::SessionOpenedBefore { expires_in_ms, .. },
                Reply::SessionOpen(open),
            ) => open.expires_in_ms == *expires_in_ms,
            (Outcome::SessionOpen { expires_in_ms }, Reply::Refused { code, .. }) => {
                code == NOT_CLOSED && record.details.closed_for_ms == Some(*expires_in_ms)
            }
            (Outcome::Done | Outcome::ForceClosed { .. }, Reply::SessionClosed) => true,
            (outcome, reply) => expected_reply::reply(outcome)
                .is_some_and(|expected| expected_reply::is_same(&record.op, reply, &expected)),
        }
    }
}

pub(super) fn check(history: &History, replay: &Replay<'_>, verdict: &mut Verdict) {
    let mut unclaimed: BTreeMap<u64, Vec<Decided>> = replay.sessions.clone();
    let is_write = |record: &&Record| matches!(record.op, Op::Session(_)) && !record.op.is_read();
    let records: Vec<&Record> = history.records.iter().filter(is_write).collect();
    let (mut unknown, answered): (Vec<&Record>, Vec<&Record>) =
        records.iter().partition(|r| r.reply == Reply::Unknown);
    for record in answered {
        let Some(index) = record.log_index else {
            continue;
        };
        let decided = unclaimed.entry(index).or_default();
        let own = decided.iter().enumerate().filter(|(_, d)| d.is_of(record));
        let Some((place, _)) = own.max_by_key(|(_, decided)| decided.explains(record)) else {
            let what = format!(
                "the operation is not in the log: {}",
                describe::record(record)
            );
            broken(verdict, Check::Durability, what);
            continue;
        };
        let decided = decided.swap_remove(place);
        if !decided.explains(record) {
            let what = format!(
                "expected {:?} by the specification, but got: {}",
                decided.outcome,
                describe::record(record)
            );
            broken(verdict, Check::SpecifiedResult, what);
        }
    }
    verdict.resolved += unknown.len() as u64;
    // Each operation without a reply belongs to a request with an unknown outcome.
    for (index, all) in &unclaimed {
        for decided in all {
            if let Some(place) = unknown.iter().position(|record| decided.is_of(record)) {
                unknown.swap_remove(place);
                match decided.outcome {
                    Outcome::Refused(_) => verdict.without_effect += 1,
                    _ => verdict.took_effect += 1,
                }
            } else if records
                .iter()
                .any(|record| record.uuid == decided.id && !decided.id.is_empty())
            {
                let what = format!("entry {index} has an operation too many: {decided:?}");
                broken(verdict, Check::ExactlyOnce, what);
            }
        }
    }
    verdict.without_effect += unknown.len() as u64;
}
