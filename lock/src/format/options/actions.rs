//! The options of extends and releases.

use super::{Options, TaggedOption};
use crate::command::{Extend, LeaseChange, Release};
use crate::key_set::LockKeys;

impl Options for Extend {
    #[inline]
    fn each_option(&self, mut visit: impl FnMut(TaggedOption)) {
        if let Some(keys) = self.keys.set() {
            visit(TaggedOption::Keys(keys.clone()));
        }
        if let LeaseChange::Set(_) = self.change {
            visit(TaggedOption::SetsLease);
        }
    }

    fn set_option(&mut self, option: &TaggedOption) {
        match option {
            TaggedOption::Keys(keys) => self.keys = LockKeys::MultiKey(keys.clone()),
            TaggedOption::SetsLease => self.change = LeaseChange::Set(self.change.ms()),
            _ => {}
        }
    }
}

impl Options for Release {
    #[inline]
    fn each_option(&self, mut visit: impl FnMut(TaggedOption)) {
        if let Some(keys) = self.keys.set() {
            visit(TaggedOption::Keys(keys.clone()));
        }
        if self.after_ms > 0 {
            visit(TaggedOption::ReleaseAfterMs(self.after_ms));
        }
        if let Some(outcome) = &self.outcome {
            visit(TaggedOption::Outcome(outcome.clone()));
        }
    }

    fn set_option(&mut self, option: &TaggedOption) {
        match option {
            TaggedOption::Keys(keys) => self.keys = LockKeys::MultiKey(keys.clone()),
            TaggedOption::ReleaseAfterMs(ms) => self.after_ms = *ms,
            TaggedOption::Outcome(outcome) => self.outcome = Some(outcome.clone()),
            _ => {}
        }
    }
}
