//! The comparison of one key. Read-only.

use crate::claim::LockMode;
use crate::conditional::{Compared, Expected};
use crate::limits::{FROZEN_LEFT_MS, NO_EXPIRY};
use crate::names::{LockValue, Resource};
use crate::state::State;

/// One key of a conditional action, as it was before the effect.
pub(super) struct Target {
    pub(super) resource: Resource,
    pub(super) case: Case,
    pub(super) left_ms: u64,
}

pub(super) enum Case {
    Absent,
    Equal { token: u64, value: LockValue },
    Different,
}

impl Target {
    /// Compares a lock whose expired grants have been removed.
    pub(super) fn compare(state: &State, resource: Resource, expected: &Expected) -> Self {
        let lock = state.locks.get(&resource);
        let shown = lock.and_then(|lock| state.shown(lock));
        let value = lock.and_then(|lock| lock.grants.value());
        let is_free = lock.is_none_or(|lock| {
            lock.is_free_for(state.locks.next_ticket())
                && lock.check_kind(LockMode::Exclusive).is_ok()
        });
        let is_frozen = state.freezes.is_frozen(&resource);
        let case = match shown.zip(value) {
            Some(((token, _), value)) if expected.matches(value) => Case::Equal {
                token,
                value: value.clone(),
            },
            _ if is_free && !is_frozen => Case::Absent,
            _ => Case::Different,
        };
        let unheld_ms = if is_frozen { FROZEN_LEFT_MS } else { 0 };
        Self {
            resource,
            case,
            left_ms: shown.map_or(unheld_ms, |(_, left_ms)| left_ms),
        }
    }
}

/// Returns the outcome of an action that changes none of `targets`.
pub(super) fn summary(targets: &[Target]) -> Compared {
    let mut compared = Compared {
        left_ms: NO_EXPIRY,
        ..Compared::default()
    };
    for target in targets {
        compared.left_ms = compared.left_ms.min(target.left_ms);
        match target.case {
            Case::Absent => compared.absent += 1,
            Case::Equal { .. } => compared.equal += 1,
            Case::Different => compared.different += 1,
        }
    }
    compared
}
