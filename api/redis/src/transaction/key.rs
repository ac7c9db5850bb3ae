//! One key of a transaction: what the commands have read of it, and the write that they buffer.
//!
//! A transaction is optimistic. Its commands run on a copy of the locks, and its commit is a
//! compare-and-set. The commands find a key in one of three states:
//!
//! - A *free* key does not exist.
//! - A *stored* key was written by a Redis client. It has a value, and commands may change it.
//! - A *foreign* key is unavailable for another reason, such as a freeze or a grant through the
//!   HTTP API. It exists, but has no value, and commands cannot change it.

use evermind_lock::conditional::{Effect, Expected, TargetState};
use evermind_lock::limits::NO_EXPIRY;
use evermind_lock::names::LockValue;

use crate::data::Data;
use crate::error::Error;

/// The remaining time of a lock that is frozen or reserved, and has no holder, in ms. Libraries
/// sleep for the remaining time before they try again.
const UNHELD_LEFT_MS: u64 = 1_000;

/// The part of a key's state that the commands have read. The commit compares only that part, so a
/// transaction that has read just the value does not conflict with a change of the expiry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Detail {
    Existence,
    Value,
    Everything,
}

/// The state in which a transaction has found a key, and the change that it has made.
pub(crate) struct BufferedKey {
    found: TargetState,
    now_ms: u64,
    detail: Detail,
    effect: Effect,
}

impl BufferedKey {
    pub(super) fn new(found: TargetState, now_ms: u64) -> Self {
        Self {
            found,
            now_ms,
            detail: Detail::Existence,
            effect: Effect::Read,
        }
    }

    pub(crate) fn effect(&self) -> &Effect {
        &self.effect
    }

    pub(crate) fn was_free(&self) -> bool {
        self.found == TargetState::Free
    }

    /// Returns `true` if the commands would do the same on `state` at any time.
    pub(crate) fn is_repeatable_on(&self, state: &TargetState) -> bool {
        // Only a read of the expiry depends on the clock.
        self.found == *state && self.detail != Detail::Everything
    }

    /// Returns the condition for the commit. It demands only as much as the call has read of this
    /// key.
    pub(super) fn expected(&self) -> Expected {
        match (&self.found, self.detail) {
            (TargetState::Stored { value, .. }, Detail::Everything)
                if evermind_lock::mutant!(ExpiryNotCompared) =>
            {
                Expected::Value(value.clone())
            }
            (TargetState::Free, _) | (_, Detail::Everything) => Expected::State(self.found.clone()),
            (_, Detail::Existence) => Expected::Taken,
            (TargetState::Foreign { .. }, Detail::Value) => Expected::Foreign,
            (TargetState::Stored { value, .. }, Detail::Value) => Expected::Value(value.clone()),
        }
    }

    /// Returns the lock's value and its new lease in ms, if the commands only renew the lock.
    ///
    /// That is so if they set a new lease on a stored lock that expires, and keep its value. They
    /// must not have read the remaining time, because the new lease might then depend on it.
    pub(crate) fn renewal(&self) -> Option<(&LockValue, u64)> {
        let (
            TargetState::Stored {
                value,
                expires_at_ms,
                ..
            },
            Effect::Update {
                value: new,
                lease_ms,
            },
        ) = (&self.found, &self.effect)
        else {
            return None;
        };
        let is_renewal = self.detail != Detail::Everything
            && *expires_at_ms != NO_EXPIRY
            && new.as_ref().is_none_or(|new| new == value);
        is_renewal.then_some(value).zip(*lease_ms)
    }

    pub(super) fn roll_back(&mut self) {
        self.effect = Effect::Read;
    }

    fn read(&mut self, detail: Detail) -> &TargetState {
        self.detail = self.detail.max(detail);
        &self.found
    }

    /// Returns the whole state before the transaction's changes.
    pub(crate) fn found(&mut self) -> &TargetState {
        self.read(Detail::Everything)
    }

    pub(crate) fn exists(&self) -> bool {
        match self.effect {
            Effect::Read => !self.was_free(),
            Effect::Release => false,
            _ => true,
        }
    }

    /// Returns the value; `None` if the key is free, or its lock is not a Redis client's.
    pub(crate) fn value(&mut self) -> Option<LockValue> {
        if self.effect == Effect::Release || self.effect.value().is_some() {
            return self.effect.value().cloned();
        }
        match self.read(Detail::Value) {
            TargetState::Stored { value, .. } => Some(value.clone()),
            TargetState::Free | TargetState::Foreign { .. } => None,
        }
    }

    /// Returns the remaining time in ms, or [`NO_EXPIRY`]; `None` if the key is free.
    pub(crate) fn left_ms(&mut self) -> Option<u64> {
        if self.effect == Effect::Release || self.effect.lease_ms().is_some() {
            return self.effect.lease_ms();
        }
        let expires_at_ms = match *self.found() {
            TargetState::Free => return None,
            TargetState::Stored { expires_at_ms, .. } => Some(expires_at_ms),
            TargetState::Foreign { expires_at_ms } => expires_at_ms,
        };
        Some(match expires_at_ms {
            None => UNHELD_LEFT_MS,
            Some(NO_EXPIRY) => NO_EXPIRY,
            Some(ms) => ms.saturating_sub(self.now_ms),
        })
    }

    /// Returns `true` if the key exists, and commands may change it.
    pub(crate) fn is_stored(&mut self) -> bool {
        if matches!(self.found, TargetState::Foreign { .. }) {
            self.read(Detail::Value);
            evermind_lock::mutant!(DeleteEndsNativeGrant: return self.exists());
            return false;
        }
        // A stored key may become foreign before the commit. No read has to be recorded for that
        // case, because the commit cannot apply the caller's write to a foreign key.
        self.exists()
    }

    /// Fails if the key's lock is not a Redis client's.
    pub(crate) fn check_writable(&mut self) -> Result<(), Error> {
        if self.exists() && !self.is_stored() {
            return Err(Error::invalid(
                "this lock is held, reserved or frozen through the Evermind API",
            ));
        }
        Ok(())
    }

    /// Stores a value. Without `lease_ms`, a key keeps its expiry, and a new key has none.
    pub(crate) fn put(&mut self, data: Data<'_>, lease_ms: Option<u64>) -> Result<(), Error> {
        self.check_writable()?;
        let lease_ms = lease_ms.or(self.effect.lease_ms());
        self.effect = if !self.exists() || matches!(self.effect, Effect::Create { .. }) {
            Effect::Create {
                value: data.encode(None)?,
                lease_ms: lease_ms.unwrap_or(NO_EXPIRY),
            }
        } else {
            let value = Some(data.encode(self.value().as_ref())?);
            Effect::Update { value, lease_ms }
        };
        Ok(())
    }

    /// Sets the remaining time, or deletes the key if that is 0. Returns `false` unless it is stored.
    pub(crate) fn set_lease(&mut self, left_ms: u64) -> bool {
        if left_ms == 0 {
            return self.delete();
        }
        if !self.is_stored() {
            return false;
        }
        match &mut self.effect {
            Effect::Create { lease_ms, .. } => *lease_ms = left_ms,
            Effect::Update { lease_ms, .. } => *lease_ms = Some(left_ms),
            _ => {
                self.effect = Effect::Update {
                    value: None,
                    lease_ms: Some(left_ms),
                };
            }
        }
        true
    }

    /// Deletes the key. Returns `false` unless it is stored.
    pub(crate) fn delete(&mut self) -> bool {
        if !self.is_stored() {
            return false;
        }
        self.effect = if self.was_free() {
            Effect::Read
        } else {
            Effect::Release
        };
        true
    }
}
