//! Translates the commands on keys. Pure.

use evermind_lock::conditional::{Compared, Effect, Expected, When};
use evermind_lock::limits::NO_EXPIRY;

use crate::error::Error;
use crate::lock_command::{
    LockCommand, Render, Scope, Unit, changed_count, expire, lease_ms, ok_or_null, remaining_ms,
    remaining_seconds, value,
};
use crate::resp::{Reply, is};

/// The reply to `GET` for a lock that was acquired over HTTP. Clients take null for a free lock.
const NATIVE_VALUE: &str = "(held through the Evermind API)";

type Translate = fn(&Scope, &[&[u8]]) -> Result<LockCommand, Error>;

/// Each command with the least and the greatest number of its arguments.
#[rustfmt::skip]
const COMMANDS: [(&str, usize, usize, Translate); 14] = [
    ("set", 2, usize::MAX, set),
    ("setnx", 2, 2, |scope, args| try_lock(scope, args, NO_EXPIRY, changed_count)),
    ("del", 1, usize::MAX, delete),
    ("unlink", 1, usize::MAX, delete),
    ("delex", 1, usize::MAX, delete_ex),
    ("delifeq", 2, 2, |scope, args| delete_if_equal(scope, args[0], args[1])),
    ("pexpire", 2, usize::MAX, |scope, args| set_expiry(scope, args, Unit::Milliseconds)),
    ("expire", 2, usize::MAX, |scope, args| set_expiry(scope, args, Unit::Seconds)),
    ("get", 1, 1, |scope, args| read(scope, args, stored_value)),
    ("exists", 1, usize::MAX, |scope, args| read(scope, args, held_count)),
    ("pttl", 1, 1, |scope, args| read(scope, args, remaining_ms)),
    ("ttl", 1, 1, |scope, args| read(scope, args, remaining_seconds)),
    ("setex", 3, 3, |_, _| Err(OVERWRITES)),
    ("psetex", 3, 3, |_, _| Err(OVERWRITES)),
];

const OVERWRITES: Error =
    Error::NotALock("a SET without NX, XX or IFEQ stores data; keep that data in Redis");

/// Translates the command `name`. Returns `None` if it is not a command on keys.
pub(crate) fn translate(
    scope: &Scope,
    name: &[u8],
    args: &[&[u8]],
) -> Option<Result<LockCommand, Error>> {
    let (name, least, most, translate) = COMMANDS.iter().find(|(known, ..)| is(name, known))?;
    Some(if (*least..=*most).contains(&args.len()) {
        translate(scope, args)
    } else {
        Err(Error::Arity(name))
    })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Condition<'a> {
    Absent,
    Present,
    Equal(&'a [u8]),
}

/// `SET key value NX | XX | IFEQ value [EX seconds | PX milliseconds]`
fn set(scope: &Scope, args: &[&[u8]]) -> Result<LockCommand, Error> {
    let mut condition = None;
    let mut expiry = None;
    let mut options = args[2..].iter().copied();
    while let Some(option) = options.next() {
        let mut operand = || options.next().ok_or(Error::Syntax);
        let earlier_condition = condition;
        let earlier_unit = expiry.map(|(_, unit)| unit);
        match option.to_ascii_uppercase().as_slice() {
            b"NX" => condition = Some(Condition::Absent),
            b"XX" => condition = Some(Condition::Present),
            b"IFEQ" => condition = Some(Condition::Equal(operand()?)),
            b"PX" => expiry = Some((operand()?, Unit::Milliseconds)),
            b"EX" => expiry = Some((operand()?, Unit::Seconds)),
            b"GET" | b"KEEPTTL" | b"EXAT" | b"PXAT" | b"IFNE" | b"IFDEQ" | b"IFDNE" => {
                return Err(Error::NotALock("SET takes NX, XX or IFEQ, and PX or EX"));
            }
            _ => return Err(Error::Syntax),
        }
        // As in Redis, an option may be repeated, but not contradicted.
        if earlier_condition.is_some_and(|earlier| Some(earlier) != condition)
            || earlier_unit.is_some_and(|earlier| Some(earlier) != expiry.map(|(_, unit)| unit))
        {
            return Err(Error::Syntax);
        }
    }
    let lease_ms = expiry.map_or(Ok(NO_EXPIRY), |(word, unit)| lease_ms(word, unit))?;
    let expected = match condition.ok_or(OVERWRITES)? {
        Condition::Absent => return try_lock(scope, args, lease_ms, ok_or_null),
        Condition::Present => Expected::Any,
        Condition::Equal(old) => Expected::Value(value(old)?),
    };
    let effect = scope.put(When::Equal, value(args[1])?, lease_ms);
    scope.command(&args[..1], expected, effect, ok_or_null)
}

/// Locks the key `args[0]` with the value `args[1]`, if it is free.
fn try_lock(
    scope: &Scope,
    args: &[&[u8]],
    lease_ms: u64,
    render: Render,
) -> Result<LockCommand, Error> {
    let value = value(args[1])?;
    let effect = scope.put(When::Absent, value.clone(), lease_ms);
    // The outcome then shows whether the client competes with itself.
    scope.command(&args[..1], Expected::Value(value), effect, render)
}

fn delete(scope: &Scope, keys: &[&[u8]]) -> Result<LockCommand, Error> {
    let mut keys = keys.to_vec();
    keys.sort_unstable();
    keys.dedup();
    scope.command(&keys, Expected::Any, Effect::Release, changed_count)
}

/// `DELEX key [IFEQ value]`
fn delete_ex(scope: &Scope, args: &[&[u8]]) -> Result<LockCommand, Error> {
    match args {
        [_] => delete(scope, args),
        [key, condition, old] if is(condition, "IFEQ") => delete_if_equal(scope, key, old),
        [_, _, _] => Err(Error::NotALock("DELEX takes only the condition IFEQ")),
        _ => Err(Error::Arity("delex")),
    }
}

fn delete_if_equal(scope: &Scope, key: &[u8], old: &[u8]) -> Result<LockCommand, Error> {
    let expected = Expected::Value(value(old)?);
    evermind_lock::mutant!(ReleaseIgnoresValue: let expected = Expected::Any);
    scope.command(&[key], expected, Effect::Release, changed_count)
}

fn set_expiry(scope: &Scope, args: &[&[u8]], unit: Unit) -> Result<LockCommand, Error> {
    let [key, time] = args else {
        return Err(Error::NotALock("EXPIRE and PEXPIRE take no options"));
    };
    scope.command(&[key], Expected::Any, expire(time, unit)?, changed_count)
}

fn read(scope: &Scope, keys: &[&[u8]], render: Render) -> Result<LockCommand, Error> {
    scope.command(keys, Expected::Any, Effect::Read, render)
}

pub(crate) fn stored_value(compared: &Compared) -> Reply {
    match &compared.value {
        Some(value) => Reply::Bulk(value.as_bytes().to_vec()),
        None if compared.absent > 0 => Reply::Null,
        None => Reply::text(NATIVE_VALUE),
    }
}

fn held_count(compared: &Compared) -> Reply {
    Reply::Integer((compared.equal + compared.different).into())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests;
