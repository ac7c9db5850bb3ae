//! The coverage names of admissions, adoptions, releases with `after` or by force, repeated
//! changes of freezes, stages and supervised sessions.

use evermind_lock::command::Action;
use evermind_lock::limits::LONG_LEASE_MS_MAX;
use evermind_lock::lock_event::{FreezeEnd, LockChange};
use evermind_lock::outcome::{Outcome, Refusal};

use crate::spec::{Model, Step};

/// The names from [`situations`] that both random histories and simulated runs must reach.
pub const SITUATIONS: &[&str] = &[
    "admission of an exclusive lock",
    "admission of a shared lock",
    "admission of permits",
    "admission of several keys",
    "admission of a pool",
    "admission in a session",
    "admission of a long lock",
    "admission repeated",
    "adoption granted",
    "adoption refused",
    "after in full",
    "after ends with maxHold",
    "forced close of a session that runs out",
    "forced release of an exclusive lock",
    "forced release of a shared lock",
    "forced release of permits",
    "forced release of several keys",
    "forced release of a pool",
    "forced release in a session",
    "forced release of a Redis lock",
    "forced release repeated",
    "forced release repeated at once",
    "freeze added again",
    "freeze removed again",
    "pending release",
    "pending release after a lapse",
    "pending release at the end of its stage",
    "release of another grant refused",
    "stage of an exclusive lock",
    "stage of a shared lock",
    "stage of permits",
    "stage of several keys",
    "stage of a pool",
    "stage of a long lock",
    "stage ended",
    "stage ended with an outcome",
    "stage ended without a start",
    "stage ends with maxHold",
    "stage outlasts a shorter lease",
    "stage refuses an acquire",
    "stage renewed",
    "stage renewed under a pending release",
    "stage started by a renewal",
    "stage started during a freeze",
    "supervised session closed",
    "supervised session not closed",
];

/// Returns the coverage names of the entry that has decided `action`. `model` has applied it.
pub fn situations(action: &Action, step: &Step, model: &Model) -> Vec<String> {
    [model.situations(), &of_outcome(action, step, model)].concat()
}

fn of_outcome(action: &Action, step: &Step, model: &Model) -> Vec<String> {
    let Some(decision) = step.decision.as_ref().filter(|_| !step.repeated) else {
        return Vec::new();
    };
    let has = |change| step.lock_events.iter().any(|event| event.change == change);
    let acquire = action.as_acquire();
    let adopts = acquire.is_some_and(|acquire| acquire.claim.options.adoption().is_some());
    let name = match (action, &decision.outcome) {
        (_, Outcome::Admitted { fencing_token, .. }) => {
            if has(LockChange::Admitted(*fencing_token)) {
                let kinds = model.kinds_of_grant(*fencing_token).into_iter();
                return kinds.map(|kind| format!("admission {kind}")).collect();
            }
            "admission repeated"
        }
        (_, Outcome::Granted(_)) if adopts => "adoption granted",
        (_, Outcome::Refused(Refusal::GrantEnded { .. })) if adopts => "adoption refused",
        (Action::Release(_), Outcome::Refused(Refusal::GrantEnded { .. })) => {
            "release of another grant refused"
        }
        (Action::Release(release), Outcome::ReleaseDeferred { closed_ms, .. })
            if release.after_ms > 0 =>
        {
            if *closed_ms < release.after_ms.min(LONG_LEASE_MS_MAX) {
                "after ends with maxHold"
            } else {
                "after in full"
            }
        }
        (_, Outcome::ForceClosed { closed_ms: 1.. }) => "forced close of a session that runs out",
        (
            Action::ForceRelease(force) | Action::ForceReleaseBy(force, _),
            Outcome::ForceReleased { closed_ms, .. },
        ) => {
            let token = force.fencing_token;
            match (has(LockChange::ForceReleased(token)), closed_ms) {
                (true, 1..) => {
                    let kinds = model.kinds_of_forced(token).into_iter();
                    return kinds.map(|kind| format!("forced release {kind}")).collect();
                }
                (false, 1..) => "forced release repeated",
                (false, 0) if has(LockChange::DelayEnded(token)) => {
                    "forced release repeated at once"
                }
                (_, 0) => return Vec::new(),
            }
        }
        (Action::AddFreeze(_), Outcome::Frozen(_)) if !has(LockChange::Frozen) => {
            "freeze added again"
        }
        (_, Outcome::Unfrozen(_)) if !has(LockChange::Unfrozen(FreezeEnd::Removed)) => {
            "freeze removed again"
        }
        _ => return Vec::new(),
    };
    vec![name.to_owned()]
}
