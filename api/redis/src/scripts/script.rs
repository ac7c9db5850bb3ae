//! The meaning of a known script: its action, and its reply.
//!
//! A call that lacks a key or an argument, or has an invalid time, is an error whatever the lock's
//! state. Redis notices that only if the script reaches the argument.

use evermind_lock::conditional::{Effect, Expected, When};
use evermind_lock::limits::NO_EXPIRY;

use super::replies::one_if_expiring;
use crate::error::Error;
use crate::lock_command::{LockCommand, Render, Scope, Unit, database, expire, lease_ms, value};
use crate::resp::integer;

/// The change that a script makes. Its first argument is the caller's value, unless noted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    /// Changes nothing.
    Compare,
    /// Reads any value. Has no arguments.
    Read,
    Release,
    /// `value time`: sets the remaining time, and releases unless the time is positive.
    Expire(Unit),
    /// `value ms`: sets the remaining time, if it is positive.
    ExpireIfPositive,
    /// `value seconds`: sets the remaining time, and removes the expiry unless it is positive.
    ExpireOrPersist,
    /// `value ms`: adds to the remaining time of a lock that has an expiry.
    Add,
    /// `value ms flag`: like `Add` for the flag `0`, and otherwise sets the remaining time.
    AddOrReset,
    /// Like `AddOrReset`, but sets only a positive time.
    AddOrResetIfPositive,
    /// `value ms`
    Put(When),
    /// `value ms flag`: renews, and for the flag `yes` also acquires.
    PutIfAsked,
    /// `value length ms`: acquires, or replaces a value that has the same first `length` bytes.
    PutByPrefix,
}

/// A known script.
#[derive(Debug)]
pub(crate) struct Script {
    action: Action,
    render: Render,
    /// True if it acts on all of its keys. Otherwise it takes one key.
    is_multi_key: bool,
    /// True if an additional first argument selects the database, for this call only.
    has_database: bool,
}

impl Script {
    pub(super) const fn new(action: Action, render: Render) -> Self {
        Self {
            action,
            render,
            is_multi_key: false,
            has_database: false,
        }
    }

    pub(super) const fn multi_key(mut self) -> Self {
        self.is_multi_key = true;
        self
    }

    pub(super) const fn with_database(mut self) -> Self {
        self.has_database = true;
        self
    }

    /// Translates a call with `keys` and `args`. Like Redis, it ignores further arguments.
    pub(crate) fn call(
        &self,
        scope: &Scope,
        keys: &[&[u8]],
        args: &[&[u8]],
    ) -> Result<LockCommand, Error> {
        if keys.is_empty() || (keys.len() > 1 && !self.is_multi_key) {
            return Err(Error::invalid("wrong number of keys for this lock script"));
        }
        let arg = |index: usize| {
            let arg = args.get(index + usize::from(self.has_database)).copied();
            arg.ok_or(Error::invalid("too few arguments for this lock script"))
        };
        if self.action == Action::Read {
            return scope.command(keys, Expected::Any, Effect::Read, self.render);
        }
        let own = value(arg(0)?)?;
        let mut scope = scope.clone();
        if self.has_database {
            scope.database = database(args[0])?;
        }
        let put =
            |when, ms| lease_ms(ms, Unit::Milliseconds).map(|ms| scope.put(when, own.clone(), ms));
        let mut expected = Expected::Value(own.clone());
        let mut render = self.render;
        let effect = match self.action {
            Action::Compare | Action::Read => Effect::Read,
            Action::Release => Effect::Release,
            Action::Expire(unit) => expire(arg(1)?, unit)?,
            Action::ExpireIfPositive => positive(arg(1)?)?.map_or(Effect::Read, Effect::SetLease),
            Action::ExpireOrPersist => match expire(arg(1)?, Unit::Seconds)? {
                Effect::Release => Effect::SetLease(NO_EXPIRY),
                effect => effect,
            },
            Action::Add => add(arg(1)?)?,
            Action::AddOrReset | Action::AddOrResetIfPositive if arg(2)? == b"0" => add(arg(1)?)?,
            // Redis deletes at once what here expires within 1 ms.
            Action::AddOrReset => Effect::ResetLease(positive(arg(1)?)?.unwrap_or(1)),
            Action::AddOrResetIfPositive => {
                let ms = positive(arg(1)?)?;
                if ms.is_none() {
                    render = one_if_expiring;
                }
                ms.map_or(Effect::Read, Effect::ResetLease)
            }
            Action::Put(when) => put(when, arg(1)?)?,
            Action::PutIfAsked if arg(2)? == b"yes" => put(When::AbsentOrEqual, arg(1)?)?,
            Action::PutIfAsked => put(When::Equal, arg(1)?)?,
            Action::PutByPrefix => {
                let length = positive(arg(1)?)?.and_then(|length| usize::try_from(length).ok());
                let prefix = length.and_then(|length| own.as_bytes().get(..length));
                let prefix = prefix.ok_or(Error::invalid("the token's length is out of range"))?;
                expected = Expected::Prefix(value(prefix)?);
                put(When::AbsentOrEqual, arg(2)?)?
            }
        };
        scope.command(keys, expected, effect, render)
    }
}

fn positive(word: &[u8]) -> Result<Option<u64>, Error> {
    let number = u64::try_from(integer(word)?).ok();
    Ok(number.filter(|number| *number > 0))
}

fn add(word: &[u8]) -> Result<Effect, Error> {
    let ms = u64::try_from(integer(word)?).map_err(|_| {
        Error::invalid("a negative time cannot be added to a lock; set the remaining time instead")
    })?;
    Ok(Effect::AddToLease(ms))
}
