//! L against the log: every linearizable read or listing matches the reference model.
//!
//! A read has no log entry. It saw a state after every entry whose reply a client had received
//! before the read began, and before every entry requested after the read returned. That state is
//! also no older than the state of an earlier read. The reply must match one state within these
//! bounds; usually there are few.
//!
//! An acceptance counts like a reply, if its release was committed in the same term.

use super::acceptances::{Acceptances, Promises};
use super::replay::Replay;
use super::{broken, real_time};
use crate::check::Check;
use crate::committed::Committed;
use crate::history::{History, LockView, Moment, Op, Record, Reply};
use crate::rules::describe;
use crate::spec::{LockState, Model};
use crate::verdict::Verdict;

/// A read, and the states that it may have seen, as numbers of applied entries.
struct Read<'a> {
    record: &'a Record,
    from: usize,
    until: usize,
    /// The reply at the last state that was compared.
    expected: Option<Reply>,
}

pub(super) fn check(
    history: &History,
    committed: &Committed,
    replay: &Replay<'_>,
    acceptances: &Acceptances<'_>,
    verdict: &mut Verdict,
) {
    let mut coming = reads(history, replay, &acceptances.promises(replay));
    if coming.is_empty() {
        return;
    }
    // Reads that had returned before another began are compared first.
    coming.sort_by_key(|read| (read.from, read.record.invoked));
    let mut coming = coming.into_iter().peekable();
    let mut model = committed.model();
    let mut open: Vec<Read<'_>> = Vec::new();
    let mut entries = committed.iter();
    let mut state = 0;
    loop {
        while let Some(read) = coming.next_if(|read| read.from <= state) {
            open.push(read);
        }
        open.sort_by_key(|read| read.record.invoked);
        // The earliest return time of an unmatched read. Reads that began later cannot match yet.
        let mut unseen = Moment(u64::MAX);
        open.retain_mut(|read| {
            if read.record.invoked > unseen && read.until > state {
                return true;
            }
            let expected = reply(read.record, &model, replay);
            if read.record.invoked <= unseen
                && read.record.reply == expected
                && has_its_age(read.record, &model, replay)
            {
                return false;
            }
            read.expected = Some(expected);
            if read.until <= state {
                report(read, replay, verdict);
                return false;
            }
            unseen = unseen.min(read.record.returned);
            true
        });
        let Some(entry) = entries.next() else { break };
        model.apply(entry.at, entry.command);
        state += 1;
    }
}

/// Every read that returned a state.
fn reads<'a>(history: &'a History, replay: &Replay<'_>, promises: &Promises) -> Vec<Read<'a>> {
    let returned = real_time::first_return(history, replay);
    let requested = real_time::last_request(history, replay);
    let has_state = |record: &&Record| {
        matches!(
            record.reply,
            Reply::Held(_) | Reply::Free | Reply::Listed(_)
        )
    };
    let read = |record: &'a Record| {
        let had_returned = |number: &Option<usize>| {
            number.is_some_and(|number| history.records[number].returned < record.invoked)
        };
        let accepted = promises.oldest_state(record);
        Read {
            record,
            from: returned.partition_point(had_returned).max(accepted),
            until: requested.partition_point(|requested| *requested <= record.returned),
            expected: None,
        }
    };
    history.records.iter().filter(has_state).map(read).collect()
}

/// Returns `true` unless the read's `heldFor` differs from the age of the grant in the model.
fn has_its_age(record: &Record, model: &Model, replay: &Replay<'_>) -> bool {
    let held_ms = record.details.holder.as_ref().and_then(|h| h.held_ms);
    let (Reply::Held(_), Some(_)) = (&record.reply, held_ms) else {
        return true;
    };
    let resource = replay.names.parse(&record.key);
    resource.and_then(|resource| model.held_ms(&resource)) == held_ms
}

/// The expected reply to a read, in the model's current state.
fn reply(record: &Record, model: &Model, replay: &Replay<'_>) -> Reply {
    let view = |lock: LockState| LockView {
        token: lock.token,
        expires_in_ms: lock.expires_in_ms(model.now_ms()),
        waiting: lock.waiting,
        fifo: lock.fifo,
    };
    if record.op == Op::List {
        let held = model.held_locks().into_iter();
        let held = held.map(|(resource, lock)| (replay.names.lock(&resource), view(lock)));
        return Reply::Listed(
            held.filter(|(key, _)| key.starts_with(&record.key))
                .collect(),
        );
    }
    let resource = replay.names.parse(&record.key);
    match resource.and_then(|resource| model.lock(&resource)) {
        Some(lock) => Reply::Held(view(lock)),
        None => Reply::Free,
    }
}

fn report(read: &Read<'_>, replay: &Replay<'_>, verdict: &mut Verdict) {
    // The entry whose application makes state n is the n-th.
    let entry = |state: usize| (replay.first_index + state as u64).saturating_sub(1);
    let what = format!(
        "a read matches no state between entries {} and {}; the last of them gives {:?}: {}",
        entry(read.from),
        entry(read.until),
        read.expected,
        describe::record(read.record)
    );
    broken(verdict, Check::Reads, what);
}
