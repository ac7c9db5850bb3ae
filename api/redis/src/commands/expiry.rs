//! The commands that read or change an expiry.

use evermind_lock::limits::NO_EXPIRY;

use super::Args;
use crate::error::{Error, quoted};
use crate::resp::{Reply, integer, is};
use crate::transaction::Transaction;

/// The unit of an expiry, in ms.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Unit {
    Milliseconds = 1,
    Seconds = 1_000,
}

/// The meaning of a command's time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Time {
    /// A duration.
    In(Unit),
    /// A Unix time, which the clock of this node turns into a duration.
    At(Unit),
}

impl Time {
    /// Parses a time, and returns the ms until then; 0 if it has passed.
    fn left_ms(self, tx: &Transaction, word: &[u8], command: &'static str) -> Result<u64, Error> {
        let (unit, now_ms) = match self {
            Self::In(unit) => (unit, 0),
            Self::At(unit) => (unit, tx.wall_ms()),
        };
        let ms = integer(word)?.checked_mul(unit as i64);
        let ms = ms.ok_or(Error::InvalidExpiry(command))?;
        Ok(u64::try_from(ms).unwrap_or(0).saturating_sub(now_ms))
    }

    /// Works like [`Self::left_ms`], for a number that must be positive.
    pub(super) fn lease_ms(
        self,
        tx: &Transaction,
        word: &[u8],
        command: &'static str,
    ) -> Result<u64, Error> {
        if integer(word)? <= 0 {
            return Err(Error::InvalidExpiry(command));
        }
        self.left_ms(tx, word, command)
    }
}

/// `EXPIRE`, `PEXPIRE`, `EXPIREAT` and `PEXPIREAT`, each with `key time [NX | XX | GT | LT]`
pub(super) fn expire(
    tx: &mut Transaction,
    args: Args<'_>,
    time: Time,
    command: &'static str,
) -> Result<Reply, Error> {
    let options = &args[2..];
    let has = |name| options.iter().any(|option| is(option, name));
    let is_known = |option| ["NX", "XX", "GT", "LT"].iter().any(|name| is(option, name));
    if let Some(option) = options.iter().find(|option| !is_known(option)) {
        return Err(Error::invalid(format!(
            "Unsupported option {}",
            quoted(option)
        )));
    }
    if has("NX") && (has("XX") || has("GT") || has("LT")) {
        return Err(Error::invalid(
            "NX and XX, GT or LT options at the same time are not compatible",
        ));
    }
    if has("GT") && has("LT") {
        return Err(Error::invalid(
            "GT and LT options at the same time are not compatible",
        ));
    }
    let new_ms = time.left_ms(tx, args[1], command)?;
    let key = tx.key(args[0])?;
    let is_prevented = |old_ms| {
        has("NX") && old_ms != NO_EXPIRY
            || has("XX") && old_ms == NO_EXPIRY
            || has("GT") && new_ms <= old_ms
            || has("LT") && new_ms >= old_ms
    };
    // Reading the old expiry makes it a condition of the write.
    let applies = options.is_empty() || !key.left_ms().is_some_and(is_prevented);
    Ok(Reply::Integer((applies && key.set_lease(new_ms)).into()))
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
