//! Counts the situations of Redis calls, for the coverage.

use evermind_lock::conditional::TargetState;

use super::Linked;
use super::commands::{NATIVE_VALUE, lock};
use super::entry::Entry;
use crate::history::redis::{RedisCall, RedisOp, RedisReply};
use crate::verdict::Verdict;

pub(super) fn count(calls: &[Linked<'_>], entries: &[Entry], verdict: &mut Verdict) {
    for linked in calls {
        let entry = linked.deciding.first().map(|at| &entries[*at]);
        verdict.count_reached(&format!("redis {}", situation(linked.call, entry)));
    }
    for entry in entries {
        if entry.has_prolonged() {
            verdict.count_reached("redis prolongation");
        }
        if entry.misses_a_grant() {
            verdict.count_reached("redis prolongation of an ended grant");
        }
        if !entry.compared.is_applied {
            verdict.count_reached("redis conflict");
        } else if entry.action.is_paid && entry.has_written() && !entry.has_renewed() {
            verdict.count_reached("redis retry that grants");
        }
    }
}

fn situation(call: &RedisCall, entry: Option<&Entry>) -> &'static str {
    use RedisReply::{Closed, Error, Integer, Null, Text};

    let has_written = entry.is_some_and(Entry::has_written);
    let state = entry.and_then(|entry| entry.state(&lock(&call.key)));
    let has_value = |own: &str| matches!(state, Some(TargetState::Stored { value, .. }) if value.as_bytes()[1..] == *own.as_bytes());
    let is_held = state.is_some_and(|state| *state != TargetState::Free);
    match (&call.op, &call.reply) {
        (_, Error(_)) => "error",
        (_, Closed) if has_written => "closed with an effect",
        (_, Closed) if entry.is_none() => "closed without an entry",
        (RedisOp::Try(..), RedisReply::Ok) => "grant",
        (RedisOp::Try(value, _), Null) if has_value(value) => "equal value",
        (RedisOp::Renew(..), RedisReply::Ok) => "renewal",
        (RedisOp::Release(_), Integer(1)) => "release",
        (RedisOp::Release(_), Integer(0)) if is_held => "late release",
        (RedisOp::Delete, Integer(0)) if is_held => "DEL of a native lock",
        (RedisOp::Get, Text(text)) if text != NATIVE_VALUE => "value read",
        (RedisOp::Pttl, Integer(1..)) => "remaining time",
        (RedisOp::TryOrRenew(..), Integer(2)) => "try that renews",
        (RedisOp::AddToLease(..), Integer(1)) => "addition to a lease",
        (RedisOp::TryBoth { .. }, Integer(1)) => "grant of two keys",
        (RedisOp::Enter(..), Null) if is_held => "re-entry",
        (RedisOp::Leave { .. }, Integer(_)) if !has_written => "receipt that answers a resend",
        (RedisOp::Exec(_), Integer(1)) => "transaction",
        (RedisOp::Exec(_), Null) => "aborted transaction",
        _ => "other command",
    }
}
