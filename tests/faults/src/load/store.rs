//! Fenced stores: the resources that the locks protect, one per lock.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};

use evermind_checker::history::{Recorder, Write};

use crate::load::time::Timeline;

/// Rejects each write whose token is below the highest so far.
#[derive(Debug, Default)]
pub(crate) struct FencedStores(Mutex<HashMap<String, u64>>);

impl FencedStores {
    /// Accepts or rejects a write, and records it. Returns `true` if it was accepted.
    pub(crate) fn write(
        &self,
        recorder: &Recorder,
        timeline: Timeline,
        key: &str,
        uuid: &str,
        token: u64,
        fence_from: Option<u64>,
    ) -> bool {
        let mut highest = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let seen = highest.entry(key.to_owned()).or_default();
        let accepted = token >= *seen;
        *seen = fence_from.unwrap_or(token).max(*seen);
        // Recorded under the mutex, so that the records have the order of the decisions.
        recorder.write(Write {
            key: key.to_owned(),
            uuid: uuid.to_owned(),
            token,
            fence_from,
            at: timeline.now(),
            accepted,
        });
        accepted
    }
}
