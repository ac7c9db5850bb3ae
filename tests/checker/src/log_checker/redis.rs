//! W0, W1, W3 and W4 for Redis clients, whose replies name no log entry.
//!
//! A call can have several entries. Each reply needs an entry of its own between the command and
//! the reply, which has made exactly the writes that the command makes on that entry's states. Each
//! entry that has written needs a command of its own, with that reply or without any. So an error
//! means no effect, and a lost connection at most one. Only a prolongation can be repeated, or precede
//! an error.

mod commands;
mod entry;
pub(super) mod matching;
mod situations;

use std::collections::BTreeMap;

pub(super) use self::entry::Entry;
use self::matching::unmatched;
use super::broken;
use crate::check::Check;
use crate::history::History;
use crate::history::redis::{RedisCall, RedisOp};
use crate::rules::describe;
use crate::verdict::Verdict;

/// A call, and the positions of its possible entries.
struct Linked<'a> {
    call: &'a RedisCall,
    /// The entries that the call may have proposed.
    proposed: Vec<usize>,
    /// The entries among these that may have been its last.
    deciding: Vec<usize>,
}

pub(super) fn check(history: &History, entries: &[Entry], verdict: &mut Verdict) {
    let calls = link(history, entries);
    check_replies(&calls, entries, verdict);
    check_charges(&calls, entries, verdict);
    let calls_of = invert(calls.iter().map(|linked| &linked.deciding), entries.len());
    // If each side has a matching, one matching serves both (Mendelsohn and Dulmage, 1958).
    let written = (0..entries.len()).filter(|at| entries[*at].has_written());
    let is_unexplained = |at: &usize| {
        let prolongs = |linked: &Linked<'_>| {
            linked.proposed.contains(at) && entries[*at].prolongs_for(linked.call)
        };
        !(entries[*at].has_prolonged() && calls.iter().any(prolongs))
    };
    for at in unmatched(written.filter(is_unexplained), &calls_of) {
        let what = format!(
            "no command with this reply, or none, writes {:?}",
            entries[at]
        );
        broken(verdict, Check::ExactlyOnce, what);
    }

    let mut rest = calls.iter();
    for pipeline in &history.redis {
        let placed = rest.by_ref().take(pipeline.len()).map(|linked| {
            // A call without a reply may have no entry, unless no other call explains a write.
            let is_possible = |at: &&usize| {
                linked.call.reply.is_decided()
                    || entries[**at].has_written()
                        && !entries[**at].has_prolonged()
                        && calls_of[**at].len() == 1
            };
            let own = linked.deciding.iter().filter(is_possible);
            (linked.call, own.map(|at| &entries[*at]).collect())
        });
        check_order(&placed.collect::<Vec<_>>(), verdict);
    }
    situations::count(&calls, entries, verdict);
}

fn link<'a>(history: &'a History, entries: &[Entry]) -> Vec<Linked<'a>> {
    let mut calls = Vec::new();
    // For each connection, the states that its calls may have seen since its last `WATCH`.
    let mut seen_by = BTreeMap::<&str, Vec<Vec<_>>>::new();
    for call in history.redis.iter().flatten() {
        let targets = commands::targets(call);
        let watched = seen_by.entry(&call.client).or_default();
        let all = 0..entries.len();
        let proposed: Vec<_> = all
            .filter(|at| entries[*at].is_of(call, &targets))
            .collect();
        let mut deciding = proposed.clone();
        deciding.retain(|at| {
            let entry = &entries[*at];
            let began_ms = entries[proposed[0]].compared.now_ms;
            entry.decides(call, watched) || entry.has_prolonged() && entry.completes(call, began_ms)
        });
        if call.op != RedisOp::Get {
            watched.clear();
        }
        if matches!(call.op, RedisOp::Watch | RedisOp::Get) {
            let seen = deciding
                .iter()
                .filter_map(|at| entries[*at].state(&targets[0]));
            watched.push(seen.collect());
        }
        calls.push(Linked {
            call,
            proposed,
            deciding,
        });
    }
    calls
}

/// Turns the entries of each call into the calls of each entry.
fn invert<'a>(
    entries_of: impl Iterator<Item = &'a Vec<usize>>,
    entry_count: usize,
) -> Vec<Vec<usize>> {
    let mut calls_of = vec![Vec::new(); entry_count];
    for (number, own) in entries_of.enumerate() {
        for at in own {
            calls_of[*at].push(number);
        }
    }
    calls_of
}

fn check_replies(calls: &[Linked<'_>], entries: &[Entry], verdict: &mut Verdict) {
    let entries_of: Vec<_> = calls.iter().map(|linked| linked.deciding.clone()).collect();
    let decided = (0..calls.len()).filter(|number| calls[*number].call.reply.is_decided());
    for number in unmatched(decided, &entries_of) {
        let Linked {
            call,
            proposed,
            deciding,
        } = &calls[number];
        let (check, why) = match proposed.last().map(|at| &entries[*at]) {
            None => (Check::Durability, "no entry has this command".to_owned()),
            Some(entry) if deciding.is_empty() => (
                Check::SpecifiedResult,
                format!("{entry:?} gives {:?}", commands::run(call, entry)),
            ),
            Some(_) => (Check::ExactlyOnce, "its entry answered another".to_owned()),
        };
        broken(
            verdict,
            check,
            format!("{why}: {}", describe::redis_call(call)),
        );
    }
}

/// W4: every entry has a call, and a try is charged once, however many entries it has. A try that
/// renews may be free.
fn check_charges(calls: &[Linked<'_>], entries: &[Entry], verdict: &mut Verdict) {
    let calls_of = invert(calls.iter().map(|linked| &linked.proposed), entries.len());
    let (charged, free): (Vec<_>, Vec<_>) =
        (0..entries.len()).partition(|at| entries[*at].is_charged());
    let stray = free.into_iter().filter(|at| calls_of[*at].is_empty());
    for at in stray.chain(unmatched(charged.into_iter(), &calls_of)) {
        let what = format!("no command is left for {:?}", entries[at]);
        broken(verdict, Check::ExactlyOnce, what);
    }

    let own_charges = |linked: &Linked<'_>| {
        let own = linked.proposed.iter().copied();
        own.filter(|at| entries[*at].is_charged())
            .collect::<Vec<_>>()
    };
    let charges_of: Vec<_> = calls.iter().map(own_charges).collect();
    let attempts = (0..calls.len()).filter(|number| {
        let Linked { call, deciding, .. } = &calls[*number];
        let is_attempt =
            !deciding.is_empty() && deciding.iter().all(|at| !entries[*at].has_renewed());
        call.op.tried().is_some() && call.reply.is_decided() && is_attempt
    });
    for number in unmatched(attempts, &charges_of) {
        let what = format!(
            "a try was not charged: {}",
            describe::redis_call(calls[number].call)
        );
        broken(verdict, Check::ExactlyOnce, what);
    }
}

/// W1: the commands of a pipeline on one key take effect in order, unless neither changes anything.
/// Each call comes with the entries that may have decided it, in the order of the log.
fn check_order(pipeline: &[(&RedisCall, Vec<&Entry>)], verdict: &mut Verdict) {
    let has_written = |own: &[&Entry]| own.iter().all(|entry| entry.has_written());
    for (at, (later, of_later)) in pipeline.iter().enumerate() {
        for (earlier, of_earlier) in &pipeline[..at] {
            let (Some(first), Some(last)) = (of_earlier.first(), of_later.last()) else {
                continue;
            };
            let is_ordered = has_written(of_earlier) || has_written(of_later);
            if !is_ordered || !earlier.keys().any(|key| later.uses(key)) {
                continue;
            }
            verdict.count_reached("redis commands in order");
            if first.index > last.index {
                let what = format!(
                    "a pipeline took effect in entries {} and {}: {}, {}",
                    first.index,
                    last.index,
                    describe::redis_call(earlier),
                    describe::redis_call(later)
                );
                broken(verdict, Check::RealTimeOrder, what);
            }
        }
    }
}
