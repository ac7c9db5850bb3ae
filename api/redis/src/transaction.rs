//! Runs commands on a copy of the locks: records what they read, and buffers what they write. Pure.

mod key;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use evermind_lock::conditional::{Effect, Expected, InvalidSteps, Target, TargetState};
use evermind_lock::limits::{NO_EXPIRY, STEPS_MAX};

pub(crate) use self::key::BufferedKey;
use crate::data::Data;
use crate::error::Error;
use crate::names;

/// The locks and the clocks that a transaction sees.
#[derive(Clone)]
pub(crate) struct View {
    pub(crate) read: Arc<dyn Fn(&Target) -> TargetState + Send + Sync>,
    /// Cluster time, in ms.
    pub(crate) now_ms: u64,
    /// Unix time, in ms.
    pub(crate) wall_ms: u64,
    /// The prefix of the API key; empty if it has none.
    pub(crate) prefix: Arc<str>,
}

/// One run of a command, a script or a `MULTI` block.
pub(crate) struct Transaction {
    view: View,
    /// The database from `SELECT`.
    pub(crate) database: u16,
    keys: BTreeMap<Target, BufferedKey>,
}

impl Transaction {
    pub(crate) fn new(view: View, database: u16) -> Self {
        Self {
            view,
            database,
            keys: BTreeMap::new(),
        }
    }

    pub(crate) fn wall_ms(&self) -> u64 {
        self.view.wall_ms
    }

    /// Returns the Redis key `name`, for a command that reads it.
    pub(crate) fn key(&mut self, name: &[u8]) -> Result<&mut BufferedKey, Error> {
        self.target(names::target(self.database, &self.view.prefix, name)?)
    }

    pub(crate) fn target(&mut self, target: Target) -> Result<&mut BufferedKey, Error> {
        let is_full = self.keys.len() == STEPS_MAX;
        match self.keys.entry(target) {
            Entry::Occupied(entry) => Ok(entry.into_mut()),
            Entry::Vacant(_) if is_full => Err(Error::Limit(InvalidSteps::Size.to_string())),
            Entry::Vacant(entry) => {
                let state = (self.view.read)(entry.key());
                Ok(entry.insert(BufferedKey::new(state, self.view.now_ms)))
            }
        }
    }

    /// Returns the Redis key `name`, for a command that writes the value or the field `holder` whatever
    /// the key's state. Only a cache does that, unless it has read the key first, or renews its own lock.
    pub(crate) fn key_to_overwrite(
        &mut self,
        name: &[u8],
        holder: &[u8],
    ) -> Result<&mut BufferedKey, Error> {
        let target = names::target(self.database, &self.view.prefix, name)?;
        let was_read = self.keys.contains_key(&target);
        let key = self.target(target)?;
        if was_read
            || key
                .value()
                .is_some_and(|value| Data::decode(&value).holder() == holder)
        {
            return Ok(key);
        }
        Err(Error::NotALock(
            "a write without a condition stores data; keep that data in Redis",
        ))
    }

    /// Returns the keys that the commands have used.
    pub(crate) fn keys(&self) -> &BTreeMap<Target, BufferedKey> {
        &self.keys
    }

    pub(crate) fn has_writes(&self) -> bool {
        self.keys.values().any(|key| *key.effect() != Effect::Read)
    }

    /// Returns `true` if the writes release a lock, and change no lock in another way.
    pub(crate) fn only_releases(&self) -> bool {
        let locks = self
            .keys
            .iter()
            .filter(|(target, _)| target.receipt.is_none());
        let effects = locks.map(|(_, key)| key.effect());
        let mut writes = effects.filter(|effect| **effect != Effect::Read).peekable();
        writes.peek().is_some() && writes.all(|effect| *effect == Effect::Release)
    }

    /// Fails if the writes leave a new hash without an expiry. That is the first entry of a map,
    /// which reads the old entry first, and would otherwise pass for a long lock.
    pub(crate) fn check_writes(&self) -> Result<(), Error> {
        let is_map = |key: &BufferedKey| match key.effect() {
            Effect::Create { value, lease_ms } => {
                *lease_ms == NO_EXPIRY && matches!(Data::decode(value), Data::Hash { .. })
            }
            _ => false,
        };
        if self.keys.values().any(is_map) {
            return Err(Error::NotALock(
                "a hash without an expiry stores data; keep that data in Redis",
            ));
        }
        Ok(())
    }

    /// Forgets the writes. The keys still count as read, because the failure may depend on them.
    pub(crate) fn roll_back(&mut self) {
        self.keys.values_mut().for_each(BufferedKey::roll_back);
    }

    /// Returns the condition under which the commands are right for `target`, and their effect.
    pub(crate) fn change(&self, target: &Target) -> Option<(Expected, Effect)> {
        let key = self.keys.get(target)?;
        Some((key.expected(), key.effect().clone()))
    }
}
