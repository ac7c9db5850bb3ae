//! The coverage names of all actions, outcomes and refusals.

use std::fmt::Debug;

use evermind_lock::command::Action;
use evermind_lock::freeze::Obstacle;
use evermind_lock::outcome::{
    HeldReason, Limit, MemberRefusal, Missing, Outcome, Refusal, RevokeReason,
};

use super::situations::SITUATIONS;

/// Evaluates to the names of an enum's variants, each after the prefix. Does not compile if a
/// variant is missing. Variants after a semicolon are named elsewhere.
macro_rules! names {
    ($prefix:literal, $enum:ident: $($(#[$only:meta])? $variant:ident)* $(; $($skipped:ident)*)?) => {{
        let _exhaustive = |value: &$enum| match value {
            $($(#[$only])? $enum::$variant { .. } => {})*
            $($($enum::$skipped { .. } => {})*)?
        };
        [$($(#[$only])? concat!($prefix, " ", stringify!($variant))),*].as_slice()
    }};
}

/// Returns the coverage name of every action, outcome and refusal of the lock table, and the
/// [`SITUATIONS`].
pub fn coverage_names() -> Vec<&'static str> {
    [
        names!("action", Action:
            Abandon Acquire AddApiKey AddFreeze AdmitName AdmitWaiter BeginAudit ChangeFreeze ChangeMember
            CloseSession CloseSessionBy Conditional CreateApiKey CreateLicence CreateTrustRule
            DeleteApiKey DeleteApiKeyById
            DetachNode EndAudit EndHoldOff EvictWaiter Expire Extend ForceRelease ForceReleaseBy Initialize
            IssueApiKey JoinMember
            KeepSessions LogOut NameMember RaiseClusterVersion Reattach RecordMember Release
            RemoveFreeze RemoveMember Resume RevokeLicence RewindDate Session SetLimit UpdateLicence),
        names!("outcome", Outcome:
            Admitted ApiKeyCreated Audited Compared Done Extended ForceClosed ForceReleased Frozen Granted
            LicenceCreated LimitSet
            MemberAdded Queued ReleaseDeferred Released SessionOpen SessionOpenedBefore SessionsKept
            Stale Unfrozen WaitCancelled; Refused),
        &["outcome GrantedMember"],
        names!("refused", Refusal:
            AfterPastLimit ApiKeyNotFound ClientExpired ExtendPastLimit ForceReleased FreezeConflict
            FreezeEnded FreezeIdInUse FreezeNotFound GrantEnded
            IdempotencyMismatch KeyExpired KindMismatch LicenceInactive LicenceNotFound
            LicenceUnknown LimitMismatch LockNotFound MaxHold NeedsImmediate NotOwner OperationStale
            QuotaExceeded
            Restoring SessionLock SessionNotFound StageBlocked StageEnded StageFrozen
            TokenMismatch TrustRuleConflict Unauthorized UuidInUse WaiterNotFound WouldDeadlock;
            Forbidden KeyRevoked LimitReached LockHeld Member NotAdmissible),
        names!("refused NotAdmissible", Obstacle: Disconnected Freeze Holder LockDelay NotFrozen),
        names!("refused Forbidden", Missing: Acquire Force Freeze LongLease Prefix Read),
        names!("refused KeyRevoked", RevokeReason: KeyDeleted KeyExpired LicenceInactive
            RuleDeleted),
        names!("refused LimitReached", Limit:
            ApiKeys ApiKeysPerLicence AttachmentsPerWaiter ClaimBytes ClaimsPerSession Cleanup
            ClientOperations Clients Descriptions Freezes IdempotencyKeys IdempotencyKeysPerWaiter
            Licences Locks LocksPerTenant Members OpenOperations PinnedLimits RequestRecords Sessions
            SessionsPerApiKey TrustRules Waiters WaitersPerTenant WaitersPerResource),
        names!("refused LockHeld", HeldReason:
            Detached Evicted NoWait ReleasedWhileWaiting WindowPassed),
        names!("refused Member", MemberRefusal:
            AddressInUse DiskInUse HasWaits LastVoter NameInUse NotAdmitted TooOld Unknown),
        SITUATIONS,
    ]
    .concat()
}

pub(super) fn outcome_name(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Refused(refusal) => format!("refused {}", refusal_name(refusal)),
        Outcome::Granted(granted) if granted.member.is_some() => "outcome GrantedMember".to_owned(),
        other => format!("outcome {}", variant(other)),
    }
}

pub(in crate::log_checker) fn refusal_name(refusal: &Refusal) -> String {
    let name = variant(refusal);
    match refusal {
        Refusal::LockHeld { reason, .. } => format!("{name} {reason:?}"),
        Refusal::KeyRevoked { reason, .. } => format!("{name} {reason:?}"),
        Refusal::LimitReached(limit) => format!("{name} {limit:?}"),
        Refusal::Forbidden(missing) => format!("{name} {missing:?}"),
        Refusal::Member(reason) => format!("{name} {}", variant(reason)),
        Refusal::NotAdmissible(obstacle) => format!("{name} {}", variant(obstacle)),
        _ => name,
    }
}

/// The name of an enum's variant, from its `Debug` text.
pub(super) fn variant(value: &impl Debug) -> String {
    let text = format!("{value:?}");
    text.chars().take_while(|c| c.is_alphanumeric()).collect()
}
