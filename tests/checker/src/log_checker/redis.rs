//! W0, W1, W3 and W4 for Redis clients, whose replies name no log entry.
//!
//! Each reply needs an entry of its own that has its command and its result, and was applied between
//! the command and the reply. Each entry that was not refused needs a command of its own, with that
//! reply or without any. So an error means no effect, and a lost connection at most one.

pub(super) mod matching;

use std::collections::BTreeMap;

use evermind_lock::conditional::{Compared, Conditional, Effect, Expected, Put, When};
use evermind_lock::names::Owner;

use self::matching::unmatched;
use super::broken;
use crate::check::Check;
use crate::history::redis::{RedisCall, RedisOp, RedisReply};
use crate::history::{History, NO_EXPIRY};
use crate::rules::describe;
use crate::verdict::Verdict;

/// The value that `GET` shows for a lock that has none.
const NATIVE_VALUE: &str = "(held through the Evermind API)";

/// A conditional action that the reference model has not refused, at its first entry.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) index: u64,
    pub(super) action: Conditional,
    pub(super) compared: Compared,
}

impl Entry {
    /// Returns `true` if the entry has the command of `call`, and was applied while that could.
    fn is_of(&self, call: &RedisCall) -> bool {
        let (before, after) = call.applied;
        let is_in_time = self.index > before && (self.index <= after || call.reply.is_unknown());
        is_in_time
            && matches!(self.action.keys.as_slice(), [key] if key.as_str() == call.key)
            && self.has_command(call)
    }

    fn has_command(&self, call: &RedisCall) -> bool {
        let Conditional {
            expected, effect, ..
        } = &self.action;
        let expects = |value: &str| match expected {
            Expected::Value(whole) => whole.as_bytes() == value.as_bytes(),
            Expected::Any | Expected::Prefix(_) => false,
        };
        let stores = |put: &Put, value: &str, lease_ms: u64| {
            (put.value.as_bytes(), put.lease_ms) == (value.as_bytes(), lease_ms)
                && put.owner.as_ref().map(Owner::as_str) == Some(&call.client)
        };
        match (&call.op, effect) {
            (RedisOp::Try(value, ms), Effect::Put(put)) => {
                put.when == When::Absent && stores(put, value, *ms)
            }
            (RedisOp::Renew(value, ms), Effect::Put(put)) => {
                put.when == When::Equal && expects(value) && stores(put, value, *ms)
            }
            (RedisOp::Release(value), Effect::Release) => expects(value),
            (RedisOp::Delete, Effect::Release) | (RedisOp::Get | RedisOp::Pttl, Effect::Read) => {
                *expected == Expected::Any
            }
            _ => false,
        }
    }

    /// The reply that `docs/reference/redis.md` specifies.
    fn reply(&self, op: &RedisOp) -> RedisReply {
        let found = &self.compared;
        match op {
            RedisOp::Try(..) | RedisOp::Renew(..) if found.changed > 0 => RedisReply::Ok,
            RedisOp::Try(..) | RedisOp::Renew(..) => RedisReply::Null,
            RedisOp::Release(_) | RedisOp::Delete => RedisReply::Integer(found.changed.into()),
            RedisOp::Get if found.absent > 0 => RedisReply::Null,
            RedisOp::Get => RedisReply::Text(match &found.value {
                Some(value) => String::from_utf8_lossy(value.as_bytes()).into_owned(),
                None => NATIVE_VALUE.to_owned(),
            }),
            RedisOp::Pttl if found.absent > 0 => RedisReply::Integer(-2),
            RedisOp::Pttl if found.left_ms == NO_EXPIRY => RedisReply::Integer(-1),
            RedisOp::Pttl => RedisReply::Integer(found.left_ms.cast_signed()),
        }
    }

    fn fits(&self, call: &RedisCall) -> bool {
        self.is_of(call) && (call.reply.is_unknown() || call.reply == self.reply(&call.op))
    }
}

fn is_decided(call: &RedisCall) -> bool {
    !call.reply.is_unknown() && !matches!(call.reply, RedisReply::Error(_))
}

pub(super) fn check(history: &History, entries: &[Entry], verdict: &mut Verdict) {
    let calls: Vec<_> = history.redis.iter().flatten().collect();
    let mut entries_of = vec![Vec::new(); calls.len()];
    let mut calls_of = vec![Vec::new(); entries.len()];
    for (number, call) in calls.iter().enumerate() {
        for (at, _) in entries.iter().enumerate().filter(|(_, e)| e.fits(call)) {
            entries_of[number].push(at);
            calls_of[at].push(number);
        }
    }

    // If each side has a matching, one matching serves both (Mendelsohn and Dulmage, 1958).
    let decided = (0..calls.len()).filter(|number| is_decided(calls[*number]));
    for number in unmatched(decided, &entries_of) {
        let call = calls[number];
        let (check, why) = match entries.iter().find(|entry| entry.is_of(call)) {
            None => (Check::Durability, "no entry has this command".to_owned()),
            Some(entry) if entries_of[number].is_empty() => (
                Check::SpecifiedResult,
                format!("entry {} gives {:?}", entry.index, entry.reply(&call.op)),
            ),
            Some(_) => (Check::ExactlyOnce, "its entry answered another".to_owned()),
        };
        let what = format!("{why}: {}", describe::redis_call(call));
        broken(verdict, check, what);
    }
    for at in unmatched(0..entries.len(), &calls_of) {
        let what = format!("no command with this reply, or none, has {:?}", entries[at]);
        broken(verdict, Check::ExactlyOnce, what);
    }

    // The entry of each call, where it is certain.
    let mut own = BTreeMap::new();
    for (number, call) in calls.iter().enumerate() {
        let mut candidates = entries_of[number].iter().copied();
        let certain = match entries_of[number][..] {
            [only] if is_decided(call) => Some(only),
            _ => candidates.find(|at| calls_of[*at].len() == 1),
        };
        own.extend(certain.map(|at| (number, &entries[at])));
        count(call, own.get(&number).copied(), verdict);
    }
    let mut numbers = 0..;
    for pipeline in &history.redis {
        let numbered = pipeline.iter().zip(&mut numbers);
        let known = numbered.filter_map(|(call, number)| Some((call, own.get(&number)?.index)));
        check_order(&known.collect::<Vec<_>>(), verdict);
    }
}

/// W1: the commands of a pipeline on one key take effect in order, unless two holders send them.
fn check_order(pipeline: &[(&RedisCall, u64)], verdict: &mut Verdict) {
    for (at, (later, later_index)) in pipeline.iter().enumerate() {
        for (earlier, earlier_index) in &pipeline[..at] {
            let values = earlier.op.value().zip(later.op.value());
            if earlier.key != later.key || values.is_some_and(|(one, other)| one != other) {
                continue;
            }
            verdict.count_reached("redis commands in order");
            if earlier_index > later_index {
                let what = format!(
                    "a pipeline took effect in entries {earlier_index} and {later_index}: {}, {}",
                    describe::redis_call(earlier),
                    describe::redis_call(later)
                );
                broken(verdict, Check::RealTimeOrder, what);
            }
        }
    }
}

/// Counts the situation of a call, for the coverage.
fn count(call: &RedisCall, entry: Option<&Entry>, verdict: &mut Verdict) {
    let found = entry.map(|entry| &entry.compared);
    let situation = match (&call.op, &call.reply, found) {
        (_, RedisReply::Error(_), _) => "error",
        (_, RedisReply::Closed, Some(Compared { changed: 1, .. })) => "closed with an effect",
        (_, RedisReply::Closed, None) => "closed without an entry",
        (RedisOp::Try(..), RedisReply::Ok, _) => "grant",
        (RedisOp::Try(..), RedisReply::Null, Some(Compared { equal: 1, .. })) => "equal value",
        (RedisOp::Renew(..), RedisReply::Ok, _) => "renewal",
        (RedisOp::Release(_), RedisReply::Integer(1), _) => "release",
        (RedisOp::Release(_), _, Some(Compared { different: 1, .. })) => "late release",
        (RedisOp::Delete, _, Some(Compared { different: 1, .. })) => "DEL of a native lock",
        (RedisOp::Get, RedisReply::Text(text), _) if text != NATIVE_VALUE => "value read",
        (RedisOp::Pttl, RedisReply::Integer(1..), _) => "remaining time",
        _ => "other command",
    };
    verdict.count_reached(&format!("redis {situation}"));
}
