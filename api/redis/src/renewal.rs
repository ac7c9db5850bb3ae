//! Renews several locks without conflicts. Pure.
//!
//! Redisson's watchdog renews all locks of its process together. If other threads keep taking and
//! releasing some of them, no compare-and-set would ever match, and the rest would expire. So after a
//! conflict, such a call proposes a *prolongation*, which skips the locks that have changed. Its reply
//! then comes from a run on the states that the prolongation has found.

use evermind_lock::conditional::{Effect, Expected, Step, Steps, Target, TargetState};

use crate::transaction::{BufferedKey, Transaction};

pub(crate) fn is_prolongation(steps: &Steps) -> bool {
    let mut steps = steps.as_slice().iter();
    steps.any(|step| matches!(step.effect, Effect::Prolong { .. }))
}

/// Returns the prolongation for the writes of `tx`; `None` unless they only renew locks. It keeps the
/// steps of an `earlier` one for the other targets, which may be taken again by then.
pub(crate) fn prolongation<'a>(
    tx: &Transaction,
    targets: impl Iterator<Item = &'a Target>,
    earlier: Option<&Steps>,
) -> Option<Steps> {
    let steps = targets.enumerate().map(|(index, target)| {
        let (expected, effect) = match (written(tx, target), earlier) {
            (Some(key), _) => {
                let (value, lease_ms) = key.renewal()?;
                (Expected::Value(value.clone()), Effect::Prolong { lease_ms })
            }
            (None, Some(earlier)) => return earlier.as_slice().get(index).cloned(),
            (None, None) => (Expected::Any, Effect::Read),
        };
        target.receipt.is_none().then(|| Step {
            target: target.clone(),
            expected,
            effect,
            try_lease_ms: None,
        })
    });
    Steps::try_from(steps.collect::<Option<Vec<_>>>()?).ok()
}

/// Returns `true` if `tx`, which has run on the `states` that a prolongation has found, has nothing
/// left to write. A lock that was acquired again after `began_ms` may already have its lease.
pub(crate) fn is_complete(
    tx: &Transaction,
    prolongation: &Steps,
    states: &[TargetState],
    began_ms: u64,
) -> bool {
    prolongation
        .as_slice()
        .iter()
        .zip(states)
        .all(|(step, state)| {
            let Some(key) = written(tx, &step.target) else {
                return true;
            };
            let (Some((_, lease_ms)), TargetState::Stored { expires_at_ms, .. }) =
                (key.renewal(), state)
            else {
                return false;
            };
            step.expected.matches(state) && step.effect.lease_ms() >= Some(lease_ms)
                || *expires_at_ms >= began_ms.saturating_add(lease_ms)
        })
}

fn written<'a>(tx: &'a Transaction, target: &Target) -> Option<&'a BufferedKey> {
    tx.keys()
        .get(target)
        .filter(|key| *key.effect() != Effect::Read)
}
