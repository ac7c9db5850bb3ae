//! Q against the log: waiters that never left the queue are granted in the order of their first log
//! entries. A multi-key waiter can be overtaken once one of its keys has been frozen. A reader that
//! has waited can overtake a writer, unless either has `fifo`. An admitted waiter can overtake all.

use std::collections::BTreeMap;

use evermind_lock::claim::LockMode;

use super::broken;
use super::logged::{Logged, LoggedOp};
use super::replay::Replay;
use crate::check::Check;
use crate::history::{History, Record, Reply};
use crate::rules::describe;
use crate::verdict::Verdict;

/// The time of one uuid in a queue, in log entries.
#[derive(Clone, Copy)]
struct Waited<'a> {
    from: u64,
    until: u64,
    /// The first entry in which a later waiter may be granted: `until`, or its suspension.
    yields_at: u64,
    /// True if it was granted without an admission.
    granted: bool,
    turn: Turn,
    record: &'a Record,
}

/// The part that a request has in the grants to a group of readers.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Turn {
    /// A request with `fifo`, a request for permits, or a reader that has not waited.
    Strict,
    Reader,
    Writer,
}

pub(super) fn check(history: &History, replay: &Replay<'_>, verdict: &mut Verdict) {
    let mut queues: BTreeMap<&str, Vec<Waited<'_>>> = BTreeMap::new();
    for (number, record) in history.records.iter().enumerate() {
        let operation = replay.answered_by[number];
        let logged = operation.and_then(|operation| replay.operations.get(&operation));
        if let Some(waited) = logged.and_then(|logged| waited(logged, record, replay)) {
            queues.entry(&record.key).or_default().push(waited);
            // A pool waits in the queue of each member, and leaves the others without a grant.
            let members = record.details.options.any_of.iter();
            for other in members.filter(|member| **member != record.key) {
                queues.entry(other).or_default().push(Waited {
                    granted: false,
                    ..waited
                });
            }
        }
    }
    for mut queue in queues.into_values() {
        queue.sort_by_key(|waited| waited.from);
        // The earlier waiters that have stayed longest: of all, and of those that no reader may pass.
        let mut longest: Option<Waited<'_>> = None;
        let mut longest_for_readers = longest;
        for waited in queue {
            if waited.yields_at < waited.until && waited.turn == Turn::Strict {
                verdict.count_reached("freeze suspends a FIFO request");
            }
            let ahead = match waited.turn {
                Turn::Reader => longest_for_readers,
                Turn::Strict | Turn::Writer => longest,
            };
            if let Some(before) = ahead
                && waited.granted
                && before.yields_at > waited.until
            {
                let what = format!(
                    "granted in entry {} before a client that had waited since entry {}: {}, {}",
                    waited.until,
                    before.from,
                    describe::record(waited.record),
                    describe::record(before.record)
                );
                broken(verdict, Check::QueueOrder, what);
            }
            let is_longer = |before: Waited<'_>| before.yields_at < waited.yields_at;
            if longest.is_none_or(is_longer) {
                longest = Some(waited);
            }
            if waited.turn != Turn::Writer && longest_for_readers.is_none_or(is_longer) {
                longest_for_readers = Some(waited);
            }
        }
    }
}

fn waited<'a>(logged: &Logged, record: &'a Record, replay: &Replay<'_>) -> Option<Waited<'a>> {
    let LoggedOp::Acquire { fifo, .. } = logged.op else {
        return None;
    };
    if logged.left || record.details.options.adopts {
        return None;
    }
    let others = replay.operations_of(record).iter();
    let acquires: Vec<&Logged> = others
        .filter_map(|operation| replay.operations.get(operation))
        .filter(|logged| logged.is_acquire() && !logged.is_adoption())
        .collect();
    let from = match acquires[..] {
        [only] => only.index,
        [first, _] if first.is_of(record) && is_joined_by(first, logged, replay) => first.index,
        // The uuid may have left the queue between its requests. The reference model covers it.
        _ => return None,
    };
    let granted = match &record.reply {
        Reply::Granted { token, .. } => !replay.freezes.is_admitted(*token),
        Reply::Refused { code, .. } if code == "lock_held" => false,
        _ => return None,
    };
    let until = record.log_index?;
    let locks = record.details.options.keys.iter();
    let locks = locks.filter_map(|key| replay.names.parse(key));
    let frozen = locks.filter_map(|lock| replay.freezes.first_frozen(&lock, from));
    Some(Waited {
        from,
        until,
        yields_at: frozen.fold(until, Ord::min),
        granted,
        turn: match record.details.options.mode {
            LockMode::Shared if !fifo && logged.was_queued => Turn::Reader,
            LockMode::Exclusive if !fifo => Turn::Writer,
            _ => Turn::Strict,
        },
        record,
    })
}

/// Returns `true` if `repeat` joined the wait of `first` before that had left the queue, as the
/// repeat of an acquire that a batch has queued does.
fn is_joined_by(first: &Logged, repeat: &Logged, replay: &Replay<'_>) -> bool {
    let Some(position) = replay.position(repeat.index) else {
        return false;
    };
    // A request without an end was lost with its node, at an unknown time.
    let end_ms = first.ended_ms.into_iter().chain(first.given_up_ms).min();
    first.index < repeat.index
        && first.holder == repeat.holder
        && first.was_queued
        && repeat.was_queued
        && first.detached.is_empty()
        && end_ms.is_some_and(|end_ms| end_ms > replay.now_ms[position])
}
