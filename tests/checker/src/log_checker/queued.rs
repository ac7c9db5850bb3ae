//! W3 and Q for an acquire that a batch answered with `queued`. All other rules treat it as a
//! request with an unknown outcome, and its repeat as a retry.

use std::collections::BTreeSet;

use evermind_lock::command::OpId;

use super::broken;
use super::real_time::first_return;
use super::replay::Replay;
use crate::check::Check;
use crate::health::later;
use crate::history::{History, NoReply, Record};
use crate::rules::describe;
use crate::verdict::Verdict;

/// The time for which a node keeps the position of a queued acquire, in ms on the node's clock.
pub(super) const KEPT_MS: u64 = 1_000;

/// The shortest such time in real ms, with a margin for a fast clock.
const KEPT_MS_MIN: u64 = KEPT_MS * 4 / 5;

/// Checks that each `queued` names an entry of its own in which the acquire joined the queue, and
/// that the node left the client time to repeat the acquire.
pub(super) fn check(history: &History, replay: &Replay<'_>, verdict: &mut Verdict) {
    let first_return = first_return(history, replay);
    let mut reported = BTreeSet::new();
    let is_queued = |record: &&Record| record.details.no_reply == Some(NoReply::Queued);
    for record in history.records.iter().filter(is_queued) {
        let own = replay.operations_of(record).iter().find(|id| {
            let logged = &replay.operations[id];
            logged.was_queued && Some(logged.index) == record.log_index && logged.is_of(record)
        });
        let Some(operation) = own.filter(|operation| reported.insert(**operation)) else {
            let what = format!(
                "the reply is `queued`, but its entry does not queue this acquire: {}",
                describe::record(record)
            );
            broken(verdict, Check::SpecifiedResult, what);
            continue;
        };
        let Some(index) = position_given_up(*operation, record, replay) else {
            continue;
        };
        let witness = replay.position(index).and_then(|at| first_return[at]);
        let logged_by = witness.map(|number| history.records[number].returned);
        if let Some(by) = logged_by.filter(|by| *by < later(record.invoked, KEPT_MS_MIN)) {
            let what = format!(
                "entry {index} gave up the position of a queued acquire by {}, before its repeat: {}",
                describe::at(by),
                describe::record(record)
            );
            broken(verdict, Check::QueueOrder, what);
        }
    }
}

/// The entry that abandons an acquire which still waits, and which no later request has joined.
fn position_given_up(operation: OpId, record: &Record, replay: &Replay<'_>) -> Option<u64> {
    let logged = &replay.operations[&operation];
    let (index, _) = replay.abandoned.iter().find(|(_, id)| *id == operation)?;
    let waits = logged.ended_ms.is_none() || logged.ended_ms > logged.given_up_ms;
    let mut others = replay.operations_of(record).iter();
    let is_repeated =
        others.any(|id| (logged.index + 1..*index).contains(&replay.operations[id].index));
    (waits && !is_repeated).then_some(*index)
}
