//! Z on the events of a log: no lock is granted between the start and the end of a freeze over it,
//! except to the waiter that the same entry admits, if the admission names every such freeze.
//!
//! The rule reads only actions and events, so it also finds a mistake that the server and the model
//! share.

use std::collections::{BTreeMap, BTreeSet};

use evermind_lock::command::{Action, StageStep};
use evermind_lock::freeze::{FreezeKey, FreezeTarget, FreezeView};
use evermind_lock::lock_event::{FreezeEnd, LockChange, LockEvent};
use evermind_lock::names::{FreezeId, Resource};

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

/// Returns `true` if a freeze with this target covers this lock.
pub(crate) fn is_over(key: &FreezeKey, target: &FreezeTarget, lock: &Resource) -> bool {
    key.tenant == lock.tenant && covers(target, lock.key.as_str())
}

/// Returns `true` for the step of a stage that may start during a freeze.
fn may_pass_as_stage(action: &Action) -> bool {
    let Action::Extend(extend) = action else {
        return false;
    };
    extend.stage.as_ref().is_some_and(|stage| match stage.step {
        StageStep::Start {
            ignores_freezes, ..
        } => ignores_freezes,
        StageStep::Renew(_) => true,
        StageStep::End(_) => false,
    })
}

/// A checker that follows the freezes through a log.
#[derive(Debug, Default)]
pub struct FreezeRules {
    /// The current freezes, each with its target and the log index of its start.
    active: BTreeMap<FreezeKey, (FreezeTarget, u64)>,
    /// The other freezes, each also with the log index of its end.
    ended: Vec<(FreezeKey, (FreezeTarget, u64), u64)>,
    /// The fencing tokens of the grants that were allowed to pass a freeze.
    admitted: BTreeSet<u64>,
}

impl FreezeRules {
    /// Checks the events of the entry `index`, which has decided `action`. Must see every entry.
    pub fn check(
        &mut self,
        index: u64,
        action: Option<&Action>,
        events: &[LockEvent],
        verdict: &mut Verdict,
    ) {
        for event in events {
            if let Some(freeze) = event.freeze() {
                verdict.count_reached(self.follow(index, freeze, event));
            } else if let Some(why) = self.check_grant(action, event, events) {
                let what = format!("entry {index} {why}: {event:?}");
                let violation = Violation::new(Check::NoGrantUnderFreeze, what);
                verdict.violations.push(violation);
            }
        }
    }

    /// Describes the fault, if the event is a grant or an admission that the freezes forbid.
    fn check_grant(
        &mut self,
        action: Option<&Action>,
        event: &LockEvent,
        events: &[LockEvent],
    ) -> Option<String> {
        match event.change {
            LockChange::Granted(token, _) => {
                let named = passed_by(action, token, events);
                let all = self.active.iter();
                for (key, _) in
                    all.filter(|(key, (target, _))| is_over(key, target, &event.resource))
                {
                    if !named.contains(&key.id) {
                        return Some(format!("grants a lock under {key:?}"));
                    }
                    self.admitted.insert(token);
                }
                None
            }
            LockChange::Admitted(_) if action.is_some_and(may_pass_as_stage) => None,
            LockChange::Admitted(token) if !self.is_admitted(token) => {
                Some("admits a waiter that passes no named freeze".to_owned())
            }
            _ => None,
        }
    }

    /// Records the change of a freeze, and returns its coverage name.
    fn follow(&mut self, index: u64, freeze: &FreezeView, event: &LockEvent) -> &'static str {
        let key = FreezeKey {
            tenant: event.resource.tenant.clone(),
            id: freeze.id.clone(),
        };
        if let LockChange::Unfrozen(why) = event.change {
            let start = self.active.remove(&key);
            self.ended.extend(start.map(|start| (key, start, index)));
            return match why {
                FreezeEnd::Removed => "freeze removed",
                FreezeEnd::Expired => "freeze expired",
            };
        }
        if self.active.contains_key(&key) {
            return "freeze changed";
        }
        self.active.insert(key, (freeze.target.clone(), index));
        "freeze added"
    }

    /// Returns `true` if any freeze is in force after the last entry.
    pub(crate) fn has_active(&self) -> bool {
        !self.active.is_empty()
    }

    /// Returns `true` if the grant with this fencing token has passed a freeze by an admission.
    pub(crate) fn is_admitted(&self, token: u64) -> bool {
        self.admitted.contains(&token)
    }

    /// The first log index, from `index` on, at which a lock was frozen.
    pub(crate) fn first_frozen(&self, lock: &Resource, index: u64) -> Option<u64> {
        let ended = self.ended.iter().filter(|(_, _, until)| *until >= index);
        let all = ended
            .map(|(key, start, _)| (key, start))
            .chain(&self.active);
        let starts = all.filter(|(key, (target, _))| is_over(key, target, lock));
        starts.map(|(_, (_, from))| index.max(*from)).min()
    }
}

/// The freezes that the grant with this token may pass. There are none unless the action is an
/// admission, the grant has its ticket and includes its key, and the history records it.
fn passed_by<'a>(action: Option<&'a Action>, token: u64, events: &[LockEvent]) -> &'a [FreezeId] {
    let Some(Action::AdmitWaiter(admit)) = action else {
        return &[];
    };
    let has = |change| {
        let mut own = events
            .iter()
            .filter(|event| event.resource.key == admit.resource.key);
        own.any(|event| event.change == change)
    };
    if has(LockChange::Granted(token, Some(admit.ticket))) && has(LockChange::Admitted(token)) {
        &admit.freezes
    } else {
        &[]
    }
}
