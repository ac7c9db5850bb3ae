//! The keys that the calls of one round use.

use std::collections::{BTreeMap, BTreeSet};

use evermind_lock::conditional::Target;

use super::progress::Progress;

/// The most calls that are planned together. Their keys take memory before it is reserved.
const GROUP_CALLS_MAX: usize = 16;

/// The keys that earlier calls use in a round. A key is `true` if later calls must wait for it.
#[derive(Default)]
pub(super) struct Claims(BTreeMap<Target, bool>);

impl Claims {
    pub(super) fn blocks(&self, progress: &Progress<'_>, has_writes: bool) -> bool {
        let mut claims = progress.targets().filter_map(|target| self.0.get(target));
        claims.any(|is_exclusive| *is_exclusive || has_writes)
    }

    pub(super) fn add(&mut self, progress: &Progress<'_>, is_exclusive: bool) {
        let claims = progress.targets().map(|key| (key.clone(), is_exclusive));
        self.0.extend(claims);
    }

    /// Returns the number of the next `calls` to plan together, so that their scripts share one trip to
    /// another thread. A group ends before the second user of a new key, which may have to wait.
    pub(super) fn group_len(&self, calls: &[&mut Progress<'_>]) -> usize {
        let mut new = BTreeSet::new();
        let group = calls.iter().take(GROUP_CALLS_MAX).take_while(|&progress| {
            let is_first = !progress.targets().any(|key| new.contains(key));
            new.extend(progress.targets().filter(|key| !self.0.contains_key(key)));
            is_first
        });
        group.count()
    }
}
