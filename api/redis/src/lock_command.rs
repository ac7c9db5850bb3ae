//! The form that commands and scripts share: one conditional action, and its reply.

use evermind_api::Operation;
use evermind_lock::command::LockKeys;
use evermind_lock::conditional::{Compared, Effect, Expected, Put, When};
use evermind_lock::names::{Key, LockValue, NameError, Owner};

use crate::error::Error;
use crate::resp::{Reply, integer};

/// Builds the reply to a command from the outcome of its action.
pub(crate) type Render = fn(&Compared) -> Reply;

#[derive(Debug)]
pub(crate) struct LockCommand {
    pub(crate) operation: Operation,
    pub(crate) render: Render,
}

/// The settings of a connection that its lock commands use.
#[derive(Debug, Clone, Default)]
pub(crate) struct Scope {
    /// The database from `SELECT`. Above 0, lock keys get the prefix `db<number>:`.
    pub(crate) database: u16,
    /// The name from `CLIENT SETNAME`.
    pub(crate) owner: Option<Owner>,
}

impl Scope {
    /// Returns the command that applies `effect` to the Redis keys `keys`.
    pub(crate) fn command(
        &self,
        keys: &[&[u8]],
        expected: Expected,
        effect: Effect,
        render: Render,
    ) -> Result<LockCommand, Error> {
        let keys = keys.iter().map(|key| self.key(key));
        let keys = LockKeys::try_from(keys.collect::<Result<Vec<_>, _>>()?)
            .map_err(|error| Error::Limit(format!("the keys of one command {error}")))?;
        let operation = Operation {
            keys,
            expected,
            effect,
        };
        Ok(LockCommand { operation, render })
    }

    /// Returns the effect that stores `value` for `lease_ms`, if every key is as `when` requires.
    pub(crate) fn put(&self, when: When, value: LockValue, lease_ms: u64) -> Effect {
        Effect::Put(Put {
            when,
            value,
            lease_ms,
            owner: self.owner.clone(),
        })
    }

    fn key(&self, key: &[u8]) -> Result<Key, Error> {
        let text = std::str::from_utf8(key).map_err(|_| NameError::Key);
        let key = text.and_then(|text| match self.database {
            0 => Key::new(text),
            database => Key::new(&format!("db{database}:{text}")),
        });
        key.map_err(|error| Error::Limit(format!("the key of a lock {error}")))
    }
}

pub(crate) fn database(word: &[u8]) -> Result<u16, Error> {
    u16::try_from(integer(word)?).map_err(|_| Error::invalid("DB index is out of range"))
}

pub(crate) fn value(word: &[u8]) -> Result<LockValue, Error> {
    LockValue::new(word).map_err(|error| Error::Limit(format!("the value of a lock {error}")))
}

/// The unit of an expiry, in ms.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unit {
    Milliseconds = 1,
    Seconds = 1_000,
}

/// Parses the expiry of `SET`, which must be positive, and returns it in ms.
pub(crate) fn lease_ms(word: &[u8], unit: Unit) -> Result<u64, Error> {
    expiry_ms(word, unit, "set")?.ok_or(Error::InvalidExpiry("set"))
}

/// Returns the effect of `EXPIRE` or `PEXPIRE`, which delete the key unless the time is positive.
pub(crate) fn expire(word: &[u8], unit: Unit) -> Result<Effect, Error> {
    let command = match unit {
        Unit::Milliseconds => "pexpire",
        Unit::Seconds => "expire",
    };
    Ok(expiry_ms(word, unit, command)?.map_or(Effect::Release, Effect::SetLease))
}

/// Parses an expiry, and returns it in ms; `None` unless it is positive.
fn expiry_ms(word: &[u8], unit: Unit, command: &'static str) -> Result<Option<u64>, Error> {
    let ms = integer(word)?.checked_mul(unit as i64);
    let ms = ms.ok_or(Error::InvalidExpiry(command))?;
    Ok(u64::try_from(ms).ok().filter(|ms| *ms > 0))
}

/// Renders the number of keys that were changed.
pub(crate) fn changed_count(compared: &Compared) -> Reply {
    Reply::Integer(compared.changed.into())
}

/// Renders `OK` if the keys were changed, and otherwise null.
pub(crate) fn ok_or_null(compared: &Compared) -> Reply {
    if compared.changed > 0 {
        Reply::OK
    } else {
        Reply::Null
    }
}

/// Renders the remaining time as `PTTL` does: -2 for a free lock, and -1 without an expiry.
pub(crate) fn remaining_ms(compared: &Compared) -> Reply {
    remaining(compared, Unit::Milliseconds)
}

/// Renders the remaining time as `TTL` does, rounded to seconds.
pub(crate) fn remaining_seconds(compared: &Compared) -> Reply {
    remaining(compared, Unit::Seconds)
}

fn remaining(compared: &Compared, unit: Unit) -> Reply {
    let unit_ms = unit as i64;
    Reply::Integer(match i64::try_from(compared.left_ms) {
        _ if compared.absent > 0 => -2,
        Ok(left_ms) => (left_ms + unit_ms / 2) / unit_ms,
        // Only `NO_EXPIRY` is that large.
        Err(_) => -1,
    })
}
