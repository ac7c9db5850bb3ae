//! The stored form of acquire options, used in both log entries and lock records.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::claim::ClaimOptions;

impl Serialize for ClaimOptions {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // This layout is full: a new field needs new tags in `action.rs` and `record.rs`.
        let Self {
            mode,
            max_hold_ms,
            lock_delay_ms,
            session,
            keys,
        } = self;
        (mode, max_hold_ms, lock_delay_ms, session, keys).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for ClaimOptions {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (mode, max_hold_ms, lock_delay_ms, session, keys) =
            Deserialize::deserialize(deserializer)?;
        Ok(Self {
            mode,
            max_hold_ms,
            lock_delay_ms,
            session,
            keys,
        })
    }
}
