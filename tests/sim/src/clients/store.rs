//! The resources that the locks guard: stores that check fencing tokens.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use evermind_checker::history::{Moment, Write};

/// One fenced store per lock. Each rejects writes with a token below its high-water mark.
#[derive(Debug, Default)]
pub struct Stores(Mutex<BTreeMap<String, u64>>);

impl Stores {
    /// Attempts a write. Only a reader has `fence_from`.
    pub fn write(
        &self,
        key: &str,
        uuid: &str,
        token: u64,
        fence_from: Option<u64>,
        at: Moment,
    ) -> Write {
        let mut stores = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let highest = stores.entry(key.to_owned()).or_default();
        let accepted = token >= *highest;
        *highest = fence_from.unwrap_or(token).max(*highest);
        Write {
            key: key.to_owned(),
            uuid: uuid.to_owned(),
            token,
            fence_from,
            at,
            accepted,
        }
    }
}
