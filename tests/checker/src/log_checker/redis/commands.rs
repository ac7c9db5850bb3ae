//! The reply and the writes of each command on given states, from `docs/reference/redis.md`.
//!
//! It runs no Lua, and shares no code with the listener.

use evermind_lock::conditional::{Effect, ReceiptId, Target, TargetState};
use evermind_lock::names::{Key, LockValue};
use sha2::{Digest as _, Sha256};

use super::entry::Entry;
use crate::history::NO_EXPIRY;
use crate::history::redis::{RECEIPT_MS, RedisCall, RedisOp, RedisReply, receipt_name};

/// The value that `GET` shows for a lock that has none.
pub(super) const NATIVE_VALUE: &str = "(held through the Evermind API)";
/// The `PTTL` of a frozen or reserved lock without a holder.
const UNHELD_LEFT_MS: i64 = 1_000;

/// A reply, and the effects that belong to it.
pub(super) type Run = (RedisReply, Vec<(Target, Effect)>);

/// The locks and receipts that a call may use.
pub(super) fn targets(call: &RedisCall) -> Vec<Target> {
    let mut targets: Vec<_> = call.keys().map(lock).collect();
    if let RedisOp::Leave {
        receipt: number, ..
    }
    | RedisOp::DeleteReceipt(number) = call.op
    {
        targets.push(receipt(&call.key, number));
    }
    targets
}

/// Runs a call on the states of an entry. Returns `None` if the entry lacks a state that the call
/// reads. A transaction runs as if no watched key had changed.
pub(super) fn run(call: &RedisCall, entry: &Entry) -> Option<Run> {
    let own = lock(&call.key);
    let write = |reply, effect| (reply, vec![(own.clone(), effect)]);
    let read = |reply| (reply, Vec::new());
    let number = RedisReply::Integer;
    // These two need not read the lock.
    match &call.op {
        RedisOp::Leave { field, receipt } => return leave(&call.key, field, *receipt, entry),
        RedisOp::DeleteReceipt(id) => return delete(receipt(&call.key, *id), entry),
        _ => {}
    }
    let state = entry.state(&own)?;
    let is_free = *state == TargetState::Free;
    let has = |value: &str| stored(state) == Some(&string(value));
    let left_ms = pttl(state, entry.compared.now_ms);
    Some(match &call.op {
        RedisOp::Try(value, ms) if is_free => write(RedisReply::Ok, create(string(value), *ms)),
        RedisOp::Renew(value, ms) if has(value) => write(RedisReply::Ok, update(None, Some(*ms))),
        RedisOp::Try(..) | RedisOp::Renew(..) => read(RedisReply::Null),
        RedisOp::Release(value) if has(value) => write(number(1), Effect::Release),
        RedisOp::Delete | RedisOp::Exec(_) => delete(own.clone(), entry)?,
        RedisOp::Get if is_free => read(RedisReply::Null),
        RedisOp::Get => read(RedisReply::Text(match stored(state) {
            Some(value) => text(value.as_bytes().strip_prefix(b"s")?),
            None => NATIVE_VALUE.to_owned(),
        })),
        RedisOp::Pttl => read(number(left_ms)),
        RedisOp::Watch => read(RedisReply::Ok),
        RedisOp::TryOrRenew(value, ms) if is_free => write(number(1), create(string(value), *ms)),
        RedisOp::TryOrRenew(value, ms) if has(value) => write(number(2), update(None, Some(*ms))),
        RedisOp::AddToLease(value, ms) if has(value) => {
            // The node estimates `PTTL` before the entry has a time, and its estimate also counts
            // the time without a leader. So the lease may be less than the sum, but only if the
            // estimate is of this expiry. M checks the sum in real time.
            let least_ms = if entry.has_expected(state) {
                *ms
            } else {
                u64::try_from(left_ms).ok()? + ms
            };
            let written_ms = entry.writes().find_map(|(_, effect)| effect.lease_ms());
            write(number(1), update(None, written_ms.max(Some(least_ms))))
        }
        RedisOp::TryBoth {
            other,
            value,
            lease_ms,
        } => {
            if *entry.state(&lock(other))? != TargetState::Free || !is_free {
                return Some(read(number(0)));
            }
            let grant = |key| (lock(key), create(string(value), *lease_ms));
            (number(1), call.keys().map(grant).collect())
        }
        RedisOp::RenewBoth {
            value, lease_ms, ..
        } => {
            let (mut sum, mut writes) = (0, Vec::new());
            for (nth, target) in (1..).zip(call.keys().map(lock)) {
                if stored(entry.state(&target)?) == Some(&string(value)) {
                    sum += nth;
                    writes.push((target, update(None, Some(*lease_ms))));
                }
            }
            (number(sum), writes)
        }
        RedisOp::Enter(field, ms) if is_free => {
            write(RedisReply::Null, create(hash(field, 1), *ms))
        }
        RedisOp::Enter(field, ms) => match count(state, field) {
            Some(count) => write(
                RedisReply::Null,
                update(Some(hash(field, count + 1)), Some(*ms)),
            ),
            None => read(number(left_ms)),
        },
        _ => read(number(0)),
    })
}

fn delete(target: Target, entry: &Entry) -> Option<Run> {
    Some(match stored(entry.state(&target)?) {
        Some(_) => (RedisReply::Integer(1), vec![(target, Effect::Release)]),
        None => (RedisReply::Integer(0), Vec::new()),
    })
}

fn leave(key: &str, field: &str, number: u64, entry: &Entry) -> Option<Run> {
    let (own, receipt) = (lock(key), receipt(key, number));
    if let Some(value) = stored(entry.state(&receipt)?) {
        let reply = text(value.as_bytes().strip_prefix(b"s")?).parse().ok()?;
        return Some((RedisReply::Integer(reply), Vec::new()));
    }
    let (reply, effect) = match count(entry.state(&own)?, field) {
        None => return Some((RedisReply::Null, Vec::new())),
        Some(1) => (1, Effect::Release),
        Some(count) => (0, update(Some(hash(field, count - 1)), None)),
    };
    let noted = create(string(&reply.to_string()), RECEIPT_MS);
    Some((
        RedisReply::Integer(reply),
        vec![(own, effect), (receipt, noted)],
    ))
}

fn pttl(state: &TargetState, now_ms: u64) -> i64 {
    match *state {
        TargetState::Free => -2,
        TargetState::Foreign {
            expires_at_ms: None,
        } => UNHELD_LEFT_MS,
        TargetState::Foreign {
            expires_at_ms: Some(end_ms),
        }
        | TargetState::Stored {
            expires_at_ms: end_ms,
            ..
        } => match end_ms {
            NO_EXPIRY => -1,
            _ => (end_ms - now_ms).cast_signed(),
        },
    }
}

pub(super) fn lock(key: &str) -> Target {
    Key::new(key).expect("a valid key").into()
}

fn receipt(key: &str, number: u64) -> Target {
    let digest = Sha256::digest(receipt_name(key, number));
    let id = digest[..16].try_into().expect("16 bytes");
    Target {
        receipt: Some(ReceiptId(id)),
        ..lock(key)
    }
}

pub(super) fn stored(state: &TargetState) -> Option<&LockValue> {
    match state {
        TargetState::Stored { value, .. } => Some(value),
        TargetState::Free | TargetState::Foreign { .. } => None,
    }
}

fn create(value: LockValue, lease_ms: u64) -> Effect {
    Effect::Create { value, lease_ms }
}

fn update(value: Option<LockValue>, lease_ms: Option<u64>) -> Effect {
    Effect::Update { value, lease_ms }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// The stored form of a string. No client replaces a value, so each header is in lower case.
fn string(value: &str) -> LockValue {
    LockValue::new(format!("s{value}").as_bytes()).expect("a short value")
}

fn hash_header(field: &str) -> Vec<u8> {
    let length = u16::try_from(field.len()).expect("a short field");
    [b"h".as_slice(), &length.to_be_bytes(), field.as_bytes()].concat()
}

/// The stored form of a hash whose field has a count.
fn hash(field: &str, count: i64) -> LockValue {
    let bytes = [hash_header(field), count.to_string().into_bytes()].concat();
    LockValue::new(&bytes).expect("a short value")
}

fn count(state: &TargetState, field: &str) -> Option<i64> {
    let digits = stored(state)?
        .as_bytes()
        .strip_prefix(hash_header(field).as_slice())?;
    text(digits).parse().ok()
}
