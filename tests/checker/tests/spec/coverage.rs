//! The random histories reach every outcome and event.

use std::collections::BTreeMap;

use evermind_lock::command::Action;
use evermind_lock::outcome::Outcome;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;

use crate::plans::{crowded, flooded, history, planned, renamed};
use crate::{compare, setup};

/// The names of the outcomes that the specification returned.
pub(crate) type Reached = BTreeMap<String, u64>;

pub(crate) fn reach(reached: &mut Reached, said: &impl std::fmt::Debug) {
    let text = format!("{said:?}");
    let words = text.split(|c: char| !c.is_alphanumeric());
    // Only the names, without numbers.
    let names = words.filter(|word| word.starts_with(|c: char| c.is_ascii_uppercase()));
    let name = names.take(4).collect::<Vec<_>>().join(" ");
    *reached.entry(name).or_default() += 1;
}

/// Counts an outcome, by itself and with the kind of its action.
pub(crate) fn reach_decision(reached: &mut Reached, action: &Action, outcome: &Outcome) {
    let kind = match action {
        Action::Acquire(acquire) if acquire.claim.keys.count() > 1 => "Several",
        Action::Acquire(_) => "Acquire",
        Action::Extend(_) => "Extend",
        Action::Release(release) if release.after_ms > 0 => "ReleaseAfter",
        Action::Release(_) => "Release",
        Action::SetLimit(_) => "SetLimit",
        Action::UpdateLicence(_) => "UpdateLicence",
        Action::CloseSession(_) => "CloseSession",
        Action::RemoveMember(_) => "RemoveMember",
        Action::AdmitName { .. } => "AdmitName",
        Action::JoinMember(_) => "JoinMember",
        Action::NameMember { .. } => "NameMember",
        _ => "Other",
    };
    reach(reached, outcome);
    reach(reached, &(kind, outcome));
}

/// Name prefixes of the outcomes that the histories must reach.
const WANTED: &[&str] = &[
    "Granted Granted",
    "Queued",
    "Several Granted",
    "Several Queued",
    "Several Refused UuidInUse",
    "Several Refused KindMismatch",
    "Extended",
    "Released",
    "Done",
    "Stale",
    "LicenceCreated LicenceId",
    "ApiKeyCreated KeyId",
    "MemberAdded",
    "NodeReserved",
    "Refused Member",
    "ForceReleased Some Owner",
    "ForceReleased None",
    "Refused ForceReleased",
    "Refused TokenMismatch",
    "Refused WaiterNotFound",
    "Refused Forbidden Force",
    "Refused KindMismatch",
    "Refused LimitMismatch",
    "Refused UuidInUse",
    "Refused WouldDeadlock",
    "Refused MaxHold",
    "Refused SessionNotFound",
    "Refused SessionLock",
    "LimitSet",
    "WaitEnded Refused LimitMismatch",
    "SessionOpen",
    "SessionsKept",
    "WaitEnded Refused SessionNotFound",
    "WaitEnded Refused LockHeld",
    "Refused LockHeld NoWait",
    "Refused LockHeld WindowPassed",
    "Refused NotOwner",
    "Refused LockNotFound",
    "Refused ExtendPastLimit",
    "Refused Unauthorized",
    "Refused IdempotencyMismatch",
    "Refused ClientExpired",
    "Refused OperationStale",
    "Refused GrantEnded",
    "Refused LicenceInactive",
    "Refused LicenceUnknown",
    "Refused LicenceNotFound",
    "Refused ApiKeyNotFound",
    "Refused QuotaExceeded",
    "WaitEnded Granted Granted",
    "WaitEnded Refused LockHeld",
    "WaitEnded Refused KeyRevoked",
    "Detached OpId",
    "Watched Granted",
    "Watched Released",
    "Watched Expired",
    "Watched ForceReleased",
    "Watched Queued",
    "Watched WaitEnded Refused",
    "Watched WaitEnded KeyRevoked",
    "Watched WaitEnded SessionEnded",
    "Watched WaitEnded LimitLowered",
    "Watched DelayEnded",
    "Watched Downgraded",
    "Watched LimitChanged",
    "Watched SessionEnded Expired",
    "Watched SessionEnded Closed",
    "Watched SessionEnded ForceClosed",
    "WaitEnded Refused OperationStale",
    "Acquire Refused LimitReached Cleanup",
    "Several Refused LimitReached Cleanup",
    "SetLimit Refused LimitReached Cleanup",
    "UpdateLicence Refused LimitReached Cleanup",
    "Several Refused Forbidden Prefix",
    "Release Refused Forbidden Prefix",
    "ReleaseAfter Released",
    "Extend Refused MaxHold None",
    "Extend Refused MaxHold Some",
    "CloseSession Done",
    "CloseSession Refused SessionNotFound",
    "CloseSession Refused Forbidden Prefix",
    "RemoveMember Done",
    "AdmitName Done",
    "AdmitName Refused Member LastVoter",
    "JoinMember MemberAdded",
    "JoinMember Refused Member NotAdmitted",
    "JoinMember Refused Member NameInUse",
    "JoinMember Refused Member AddressInUse",
    "JoinMember Refused Member DiskInUse",
    "NameMember Done",
    "NameMember Refused Member NameInUse",
    "Refused Restoring",
    "Repeated",
    "Behind",
];

#[test]
fn the_histories_reach_every_outcome() {
    let mut runner = TestRunner::deterministic();
    let mut reached = Reached::new();
    for _ in 0..300 {
        let kinds = [
            vec(planned(), 200).boxed(),
            crowded().boxed(),
            flooded().boxed(),
            renamed().boxed(),
        ];
        for plans in kinds {
            let (plans, setup) = (plans, setup()).new_tree(&mut runner).unwrap().current();
            compare(
                &history(plans, Some((0, setup.cluster_version))),
                setup,
                &mut reached,
            )
            .unwrap();
        }
        let missing = missing(&reached);
        if missing.is_empty() {
            return;
        }
        println!("not reached yet: {missing:?}");
    }
    panic!("no history reaches {:?}: {reached:#?}", missing(&reached));
}

fn missing(reached: &Reached) -> Vec<&'static str> {
    let is_reached = |wanted: &str| reached.keys().any(|name| name.starts_with(wanted));
    let all = WANTED.iter().copied();
    all.filter(|wanted| !is_reached(wanted)).collect()
}
