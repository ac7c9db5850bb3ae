//! The coverage that a run of many seeds must reach.

use std::collections::BTreeMap;

use crate::chaos::{Chaos, Kind};

/// Actions, outcomes, ends of waits and client behaviours, under the checker's names.
///
/// `Resume` is omitted: only 1 % of seeds reach it, so a run of 200 would often have to continue
/// for it alone. The lock table's scripts and the `resumed` test cover it. Waits that end because a
/// limit was lowered are as rare; the reference model's random histories cover them.
const EXPECTED: &[&str] = &[
    "action Abandon",
    "action Acquire",
    "action Acquire with options",
    "action AddMember",
    "action BeginAudit",
    "action ChangeMember",
    "action AddApiKey",
    "action CreateApiKey",
    "action CreateLicence",
    "action CreateApiKey with options",
    "action DeleteApiKey",
    "action DeleteApiKeyById",
    "action DetachNode",
    "action EndAudit",
    "action EvictWaiter",
    "action Expire",
    "action Extend",
    "action ForceRelease",
    "action KeepSessions",
    "action Bootstrap",
    "action Reattach",
    "action RecordMember",
    "action RemoveMember",
    "action Release",
    "action ReserveNode",
    "action RevokeLicence",
    "action SetLimit",
    "action UpdateLicence",
    "client downgrade",
    "client jitter",
    "client readers at once",
    "client list of several locks",
    "client one key of two identities",
    "client attached again after an absence",
    "client server-made uuid",
    "client uuid used again",
    "events after a cursor",
    "events after a snapshot",
    "events extended",
    "events lagged",
    "events session_ended",
    "events with heldMs",
    "events refused CursorGone",
    "outcome ApiKeyCreated",
    "outcome Audited",
    "outcome Done",
    "outcome Extended",
    "outcome ForceReleased",
    "outcome Granted",
    "outcome LicenceCreated",
    "outcome LimitSet",
    "outcome MemberAdded",
    "outcome NodeReserved",
    "outcome Queued",
    "outcome Released",
    "outcome Stale",
    "outcome refused ApiKeyNotFound",
    "outcome refused ClientExpired",
    "outcome refused ExtendPastLimit",
    "outcome refused ForceReleased",
    "outcome refused Forbidden Acquire",
    "outcome refused Forbidden Prefix",
    "outcome refused GrantEnded",
    "outcome refused IdempotencyMismatch",
    "outcome refused LicenceInactive",
    "outcome refused LicenceNotFound",
    "outcome refused LimitReached AttachmentsPerWaiter",
    "outcome refused LimitReached IdempotencyKeysPerWaiter",
    "outcome refused LockHeld NoWait",
    "outcome refused LockNotFound",
    "outcome refused NotOwner",
    "outcome refused OperationStale",
    "outcome refused QuotaExceeded",
    "outcome refused TokenMismatch",
    "outcome refused Unauthorized",
    "wait Detached",
    "wait Granted",
    "wait refused KeyRevoked KeyDeleted",
    "wait refused KeyRevoked KeyExpired",
    "wait refused KeyRevoked LicenceInactive",
    "wait refused LockHeld Detached",
    "wait refused LockHeld Evicted",
    "wait refused LockHeld ReleasedWhileWaiting",
    "wait refused LockHeld WindowPassed",
];

/// Adds the observed faults to the checker's coverage counters. Required items that were not
/// reached get a count of 0.
pub fn table(mut reached: BTreeMap<String, u64>, chaos: &Chaos) -> BTreeMap<String, u64> {
    for name in EXPECTED {
        reached.entry((*name).to_owned()).or_default();
    }
    for kind in Kind::ALL {
        let count = chaos.observed().get(kind).copied().unwrap_or_default();
        reached.insert(format!("fault {kind:?}"), count);
    }
    reached.insert(
        "leader killed in joint consensus".to_owned(),
        chaos.killed_while_joint(),
    );
    reached
}
