//! Q: the waiters of a lock are granted in the order in which they joined its queue.

use std::collections::HashMap;

use evermind_lock::claim::LockMode;

use super::describe;
use crate::check::Check;
use crate::history::clocks::ClockBound;
use crate::history::freezes::admissions::may_be_admitted;
use crate::history::freezes::periods::possible;
use crate::history::{History, Moment, Op, Record, Reply};
use crate::verdict::Violation;

/// Checks the order against the log. Only uuids with one request are compared: a client that asks
/// again may have been passed over in between.
///
/// `entry_index` returns the first log entry of an acquire. It returns `None` where that is not
/// known, and for a waiter that was detached for a while (its node was unreachable): it may have
/// been passed over too.
pub(super) fn by_entries(history: &History, entry_index: super::EntryIndex<'_>) -> Vec<Violation> {
    let mut queue: Vec<(&str, u64, &Record)> = with_one_request(history)
        .filter_map(|record| Some((record.key.as_str(), entry_index(record)?, record)))
        .collect();
    queue.sort_unstable_by_key(|(key, entry, _)| (*key, *entry));
    let mut violations = Vec::new();
    let mut ahead = Ahead::default();
    let mut of_key = "";
    for (key, entry, record) in queue {
        if key != of_key {
            (of_key, ahead) = (key, Ahead::default());
        }
        if let Some(passed) = ahead.passed_over_by(record) {
            let what = format!(
                "a waiter was overtaken: {}, by {}, which joined in entry {entry}",
                describe::record(passed),
                describe::record(record)
            );
            violations.push(Violation::new(Check::QueueOrder, what));
        }
        ahead.add(record);
    }
    violations
}

/// The waiters ahead in the queue that left it last.
#[derive(Default)]
struct Ahead<'a> {
    /// The granted one with the highest token.
    granted: Option<(u64, &'a Record)>,
    /// The refused one with the latest log entry.
    refused: Option<(u64, &'a Record)>,
}

impl<'a> Ahead<'a> {
    fn passed_over_by(&self, record: &Record) -> Option<&'a Record> {
        let Reply::Granted { token, .. } = record.reply else {
            return None;
        };
        let granted = self.granted.filter(|(other, _)| *other > token);
        let still_waited = |(left, _): &(u64, _)| record.log_index.is_some_and(|at| at < *left);
        let refused = self.refused.filter(still_waited);
        granted.or(refused).map(|(_, other)| other)
    }

    fn add(&mut self, record: &'a Record) {
        let (last, at) = match &record.reply {
            Reply::Granted { token, .. } => (&mut self.granted, Some(*token)),
            Reply::Refused { code, .. } if code == "lock_held" => {
                (&mut self.refused, record.log_index)
            }
            _ => return,
        };
        if let Some(at) = at.filter(|at| last.is_none_or(|(most, _)| most < *at)) {
            *last = Some((at, record));
        }
    }
}

/// Checks the order from times alone. A granted acquire reports how long it waited, which bounds
/// the latest time at which it joined the queue. Every request sent later must be granted later.
///
/// Only for a history in which no node was unreachable: its waiters are skipped until it returns,
/// and clients cannot see that.
pub(super) fn by_time(history: &History, clocks: ClockBound<'_>) -> Vec<Violation> {
    let granted = with_one_request(history).filter_map(|record| match record.reply {
        Reply::Granted {
            token, waited_ms, ..
        } => {
            let joined = clocks.began(record.returned, waited_ms);
            Some((record, token, joined))
        }
        _ => None,
    });
    let mut invoked: Vec<(&Record, u64, Moment)> = granted.collect();
    let mut joined = invoked.clone();
    joined.sort_unstable_by_key(|(record, _, joined)| (&record.key, *joined));
    invoked.sort_unstable_by_key(|(record, ..)| (&record.key, record.invoked));
    let mut violations = Vec::new();
    let mut joined = joined.into_iter().peekable();
    let mut highest: Option<(&Record, u64)> = None;
    for (record, token, _) in invoked {
        let now = (&record.key, record.invoked);
        while let Some((ahead, token, _)) = joined.next_if(|(r, _, at)| (&r.key, *at) < now) {
            let last = highest.filter(|(last, _)| last.key == ahead.key);
            if last.is_none_or(|(_, last)| last < token) {
                highest = Some((ahead, token));
            }
        }
        let ahead = highest.filter(|(ahead, last)| ahead.key == record.key && *last > token);
        if let Some((ahead, _)) = ahead {
            let what = format!(
                "a waiter was overtaken by a later request: {}, by {}",
                describe::record(ahead),
                describe::record(record)
            );
            violations.push(Violation::new(Check::QueueOrder, what));
        }
    }
    violations
}

/// The acquires that rely on queue order, of uuids with one request. A multi-key request that may
/// have been suspended cannot rely on it. A reader without `fifo` is left out, because it may
/// overtake a writer, and so is a waiter that may have been admitted.
fn with_one_request(history: &History) -> impl Iterator<Item = &Record> {
    let (records, frozen) = (&history.records, possible(history));
    let mut times: HashMap<(&str, &str), u32> = HashMap::new();
    for record in records {
        if matches!(record.op, Op::Acquire { .. }) {
            *times.entry((record.first_key(), &record.uuid)).or_default() += 1;
        }
    }
    records.iter().filter(move |record| {
        let span = (record.invoked, record.returned);
        let mut keys = record.details.options.keys.iter();
        let is_reader = record.details.options.mode == LockMode::Shared;
        matches!(record.op, Op::Acquire { fifo, .. } if fifo || !is_reader)
            && !keys.any(|key| frozen.iter().any(|period| period.touches(key, span)))
            && times.get(&(record.first_key(), record.uuid.as_str())) == Some(&1)
            && !may_be_admitted(history, record)
    })
}
