//! The states that acceptances promise to later reads.

use super::PROMISED_MS;
use crate::health::later;
use crate::history::{Moment, Record};

/// An accepted release that was committed in the term of its acceptance.
pub(super) struct Promise {
    pub(super) from: Moment,
    pub(super) until: Moment,
    /// The number of entries up to and including the release.
    pub(super) state: usize,
}

/// The promises of a history, in the order of [`Promise::from`].
pub(in crate::log_checker) struct Promises(pub(super) Vec<Promise>);

impl Promises {
    /// The oldest state that a read may return, as a number of applied entries.
    pub(in crate::log_checker) fn oldest_state(&self, read: &Record) -> usize {
        let made = self
            .0
            .partition_point(|promise| promise.from <= read.invoked);
        let recent = self.0[..made]
            .iter()
            .rev()
            .take_while(|promise| later(promise.from, PROMISED_MS) >= read.returned);
        let binding = recent.filter(|promise| promise.until >= read.returned);
        binding.map(|promise| promise.state).max().unwrap_or(0)
    }
}
