//! The commands that read or change an expiry.

use evermind_lock::limits::NO_EXPIRY;

use super::Args;
use crate::error::Error;
use crate::resp::{Reply, integer};
use crate::transaction::Transaction;

/// The unit of an expiry, in ms.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Unit {
    Milliseconds = 1,
    Seconds = 1_000,
}

/// Parses an expiry that must be positive, and returns it in ms.
pub(super) fn lease_ms(word: &[u8], unit: Unit, command: &'static str) -> Result<u64, Error> {
    expiry_ms(word, unit, command)?.ok_or(Error::InvalidExpiry(command))
}

/// Parses an expiry, and returns it in ms; `None` unless it is positive.
fn expiry_ms(word: &[u8], unit: Unit, command: &'static str) -> Result<Option<u64>, Error> {
    let ms = integer(word)?.checked_mul(unit as i64);
    let ms = ms.ok_or(Error::InvalidExpiry(command))?;
    Ok(u64::try_from(ms).ok().filter(|ms| *ms > 0))
}

/// `EXPIRE key seconds` and `PEXPIRE key ms`, which delete the key unless the time is positive.
pub(super) fn expire(tx: &mut Transaction, args: Args<'_>, unit: Unit) -> Result<Reply, Error> {
    let [name, time] = args else {
        return Err(Error::NotALock("EXPIRE and PEXPIRE take no options"));
    };
    let command = match unit {
        Unit::Milliseconds => "pexpire",
        Unit::Seconds => "expire",
    };
    let is_changed = match expiry_ms(time, unit, command)? {
        Some(left_ms) => tx.key(name)?.set_lease(left_ms),
        None => tx.key(name)?.delete(),
    };
    Ok(Reply::Integer(is_changed.into()))
}

/// `PERSIST key`
pub(super) fn persist(tx: &mut Transaction, args: Args<'_>) -> Result<Reply, Error> {
    let key = tx.key(args[0])?;
    let is_changed = key.left_ms() != Some(NO_EXPIRY) && key.set_lease(NO_EXPIRY);
    Ok(Reply::Integer(is_changed.into()))
}

/// `TTL key` and `PTTL key`: -2 for a free lock, and -1 without an expiry.
pub(super) fn remaining(tx: &mut Transaction, args: Args<'_>, unit: Unit) -> Result<Reply, Error> {
    let unit_ms = unit as u64;
    Ok(Reply::Integer(match tx.key(args[0])?.left_ms() {
        None => -2,
        Some(NO_EXPIRY) => -1,
        Some(left_ms) => (left_ms.saturating_add(unit_ms / 2) / unit_ms).cast_signed(),
    }))
}
