//! Counts what the clients achieved, by kind, so that a run shows which features it has checked.

use std::collections::{BTreeMap, HashSet};

use evermind_checker::history::freezes::FreezeOp;
use evermind_checker::history::redis::{RedisOp, RedisReply};
use evermind_checker::history::sessions::SessionOp;
use evermind_checker::history::{History, NoReply, Op, Record, Reply};
use evermind_lock::claim::LockMode;

use crate::load::redis;

/// Counts by name. A name whose count is 0 never occurred.
pub(crate) type Counts = BTreeMap<String, u64>;

/// Counts the grants by kind. A grant can be of several kinds.
pub(crate) fn grants(history: &History) -> Counts {
    let mut tokens = HashSet::new();
    let is_new = |record: &&Record| match record.reply {
        Reply::Granted { token, .. } => tokens.insert(token),
        _ => false,
    };
    let mut grants = count(history.records.iter().filter(is_new), |record| {
        let options = &record.details.options;
        let is_semaphore = matches!(options.mode, LockMode::Permits { .. });
        [
            ("exclusive", options.mode == LockMode::Exclusive),
            ("shared", options.mode == LockMode::Shared),
            ("semaphore", is_semaphore),
            ("multi-key", !options.keys.is_empty()),
            ("pool", !options.any_of.is_empty()),
            ("session", options.session.is_some()),
            ("maxHold", options.max_hold_ms.is_some()),
            ("lockDelay", options.lock_delay_ms > 0),
            ("batched", record.details.is_batched),
            ("among Redis clients", redis::KEYS.contains(&&*record.key)),
        ]
    });
    let calls = history.redis.iter().flatten();
    grants.extend(count(calls, |call| [("Redis", redis::is_grant(call))]));
    grants
}

/// Counts the other operations that succeeded, by kind.
pub(crate) fn others(history: &History) -> Counts {
    let mut others = count(history.records.iter(), |record| {
        let (reply, details) = (&record.reply, &record.details);
        let is_kept = record.op == Op::Session(SessionOp::KeepAlive)
            && matches!(reply, Reply::SessionOpen(_));
        let is_extended = matches!(reply, Reply::Extended { .. });
        let is_released = *reply == Reply::Released;
        let has_after = details.options.after_ms > 0;
        let is_accepted = details.acceptance.is_some();
        let has_left = details.no_reply == Some(NoReply::Disconnected);
        [
            ("accepted release", is_accepted),
            (
                "accepted release in a batch",
                is_accepted && details.is_batched,
            ),
            ("accepted release and disconnect", is_accepted && has_left),
            ("keep-alive", is_kept),
            ("release with after", is_released && has_after),
            ("batched keep-alive", is_kept && details.is_batched),
            ("batched extend", is_extended && details.is_batched),
            ("batched release", is_released && details.is_batched),
            ("batched wait", details.no_reply == Some(NoReply::Queued)),
        ]
    });
    others.extend(count(history.redis.iter().flatten(), |call| {
        let is_renewal = matches!(call.op, RedisOp::Renew(..));
        [
            ("Redis renewal", is_renewal && call.reply == RedisReply::Ok),
            ("Redis release", call.reply == RedisReply::Integer(1)),
            (
                "Redis try of a held lock",
                !is_renewal && call.reply == RedisReply::Null,
            ),
        ]
    }));
    others.extend(count(history.freezes.iter(), |call| {
        let is_addition = matches!(call.op, FreezeOp::Add { .. });
        [
            ("freeze", is_addition && call.is_confirmed()),
            ("admission", call.body["admitted"] == true),
            ("refused admission", call.body["code"] == "not_admissible"),
        ]
    }));
    others
}

fn count<'a, T: 'a, const N: usize>(
    records: impl Iterator<Item = &'a T>,
    kinds: impl Fn(&T) -> [(&'static str, bool); N],
) -> Counts {
    let mut counts = BTreeMap::new();
    for (name, is) in records.flat_map(kinds) {
        *counts.entry(name).or_default() += u64::from(is);
    }
    let named = counts.into_iter();
    named.map(|(name, n)| (name.to_owned(), n)).collect()
}

pub(crate) fn add(sum: &mut Counts, more: &Counts) {
    for (name, count) in more {
        *sum.entry(name.clone()).or_default() += count;
    }
}
