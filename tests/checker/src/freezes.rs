//! Z on the events of a log: no lock is granted between the start and the end of a freeze over it.
//!
//! The rule reads only events, so it also finds a mistake that the server and the model share.

use std::collections::BTreeMap;

use evermind_lock::freeze::{FreezeId, FreezeTarget};
use evermind_lock::lock_event::{FreezeEnd, LockChange, LockEvent};
use evermind_lock::names::Resource;

use crate::check::Check;
use crate::verdict::{Verdict, Violation};

/// Returns `true` if a target includes this key.
pub(crate) fn covers(target: &FreezeTarget, key: &str) -> bool {
    match target {
        FreezeTarget::All => true,
        FreezeTarget::Prefix(prefix) => key.starts_with(prefix.as_str()),
        FreezeTarget::Key(own) => key == own.as_str(),
    }
}

/// Returns `true` if a target includes the key `text`, or, if `is_prefix`, any key that starts
/// with it.
pub(crate) fn covers_any(target: &FreezeTarget, text: &str, is_prefix: bool) -> bool {
    covers(target, text) || is_prefix && target.text().starts_with(text)
}

/// Returns `true` if a freeze covers this lock.
pub(crate) fn is_over(id: &FreezeId, lock: &Resource) -> bool {
    id.tenant == lock.tenant && covers(&id.target, lock.key.as_str())
}

/// A checker that follows the freezes through a log.
#[derive(Debug, Default)]
pub struct FreezeRules {
    /// The current freezes, each with the log index of its start.
    active: BTreeMap<FreezeId, u64>,
    /// The other freezes, each with the log indexes of its start and its end.
    ended: Vec<(FreezeId, u64, u64)>,
}

impl FreezeRules {
    /// Checks the events of the entry `index`. Must see every entry.
    pub fn check(&mut self, index: u64, events: &[LockEvent], verdict: &mut Verdict) {
        for event in events {
            if let Some(freeze) = event.freeze() {
                let id = FreezeId {
                    tenant: event.resource.tenant.clone(),
                    target: freeze.target.clone(),
                };
                verdict.count_reached(self.follow(index, id, event.change));
            } else if let LockChange::Granted(..) = event.change
                && let Some(id) = self.active.keys().find(|id| is_over(id, &event.resource))
            {
                let what = format!("entry {index} grants a lock under {id:?}: {event:?}");
                let violation = Violation::new(Check::NoGrantUnderFreeze, what);
                verdict.violations.push(violation);
            }
        }
    }

    /// Records the change of a freeze, and returns its coverage name.
    fn follow(&mut self, index: u64, id: FreezeId, change: LockChange) -> &'static str {
        if let LockChange::Unfrozen(why) = change {
            let from = self.active.remove(&id).unwrap_or(index);
            self.ended.push((id, from, index));
            return match why {
                FreezeEnd::Removed => "freeze removed",
                FreezeEnd::Expired => "freeze expired",
            };
        }
        if self.active.contains_key(&id) {
            return "freeze replaced";
        }
        self.active.insert(id, index);
        "freeze added"
    }

    /// Returns `true` if any freeze is in force after the last entry.
    pub(crate) fn has_active(&self) -> bool {
        !self.active.is_empty()
    }

    /// The first log index, from `index` on, at which a lock was frozen.
    pub(crate) fn first_frozen(&self, lock: &Resource, index: u64) -> Option<u64> {
        let ended = self.ended.iter().filter(|(_, _, until)| *until >= index);
        let all = ended.map(|(id, from, _)| (id, from)).chain(&self.active);
        let starts = all.filter(|(id, _)| is_over(id, lock));
        starts.map(|(_, from)| index.max(*from)).min()
    }
}
