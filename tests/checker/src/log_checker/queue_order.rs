//! Q against the log: FIFO waiters that never left the queue are granted in the order of their
//! first log entries.

use std::collections::BTreeMap;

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
    granted: bool,
    record: &'a Record,
}

pub(super) fn check(history: &History, replay: &Replay<'_>, verdict: &mut Verdict) {
    let mut queues: BTreeMap<&str, Vec<Waited<'_>>> = BTreeMap::new();
    for (number, record) in history.records.iter().enumerate() {
        let operation = replay.answered_by[number];
        let logged = operation.and_then(|operation| replay.operations.get(&operation));
        if let Some(waited) = logged.and_then(|logged| waited(logged, record, replay)) {
            queues.entry(&record.key).or_default().push(waited);
        }
    }
    for mut queue in queues.into_values() {
        queue.sort_by_key(|waited| waited.from);
        let mut longest: Option<Waited<'_>> = None;
        for waited in queue {
            if let Some(before) = longest
                && waited.granted
                && before.until > waited.until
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
            if longest.is_none_or(|before| before.until < waited.until) {
                longest = Some(waited);
            }
        }
    }
}

fn waited<'a>(logged: &Logged, record: &'a Record, replay: &Replay<'_>) -> Option<Waited<'a>> {
    let LoggedOp::Acquire { fifo: true, .. } = logged.op else {
        return None;
    };
    // A uuid with several requests may have left the queue in between. The reference model covers
    // it.
    let others = replay.operations_of(record).iter();
    let acquires = others
        .filter_map(|operation| replay.operations.get(operation))
        .filter(|logged| logged.is_acquire());
    if logged.left || acquires.count() != 1 {
        return None;
    }
    let granted = match &record.reply {
        Reply::Granted { .. } => true,
        Reply::Refused { code, .. } if code == "lock_held" => false,
        _ => return None,
    };
    Some(Waited {
        from: logged.index,
        until: record.log_index?,
        granted,
        record,
    })
}
