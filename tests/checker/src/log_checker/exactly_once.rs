//! W4 for operations with an unknown outcome, which the log resolves.

use std::collections::BTreeMap;

use super::broken;
use super::logged::{Logged, LoggedOp, logged_uuid};
use super::replay::Replay;
use crate::check::Check;
use crate::health::later;
use crate::history::{History, NoReply, Op, Record, Reply};
use crate::rules::describe;
use crate::verdict::Verdict;

/// Requests that cannot be distinguished in the log: lock, uuid, `Idempotency-Key` and operation.
/// The window is left out, because the server may have randomised it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Identical<'a> {
    lock: &'a str,
    uuid: &'a str,
    idempotency: Option<&'a str>,
    /// Lease, retries and fifo of an acquire; the length of an extension; a release; a new lease;
    /// or a renewal.
    op: (u8, u64, u32, bool),
}

impl<'a> Identical<'a> {
    fn of_record(record: &'a Record) -> Option<Self> {
        let op = match record.op {
            Op::Acquire {
                lease_ms,
                retry_attempts,
                fifo,
                ..
            } => (0, lease_ms, retry_attempts, fifo),
            Op::Extend { extend_by_ms } => (1, extend_by_ms, 0, false),
            Op::Release => (2, 0, 0, false),
            Op::SetLease { lease_ms } => (3, lease_ms, 0, false),
            Op::Renew { at_least_ms, .. } => (4, at_least_ms, 0, false),
            Op::Read | Op::List | Op::Session(_) => return None,
        };
        Some(Self {
            lock: record.first_key(),
            uuid: logged_uuid(record),
            idempotency: record.idempotency.as_deref(),
            op,
        })
    }

    fn of_operation(logged: &'a Logged) -> Self {
        let op = match logged.op {
            LoggedOp::Acquire {
                lease_ms,
                retry_attempts,
                fifo,
                ..
            } => (0, lease_ms, retry_attempts, fifo),
            LoggedOp::Extend { extend_by_ms } => (1, extend_by_ms, 0, false),
            LoggedOp::Release => (2, 0, 0, false),
            LoggedOp::SetLease { lease_ms } => (3, lease_ms, 0, false),
            LoggedOp::Renew { at_least_ms, .. } => (4, at_least_ms, 0, false),
        };
        Self {
            lock: &logged.lock,
            uuid: &logged.uuid,
            idempotency: logged.idempotency.as_deref(),
            op,
        }
    }
}

#[derive(Default)]
struct Group<'a> {
    records: Vec<&'a Record>,
    /// Number of records with an unknown outcome.
    unknown: u64,
    /// Operations that answered no record.
    unclaimed: Vec<&'a Logged>,
}

/// Checks that each logged operation without a reply belongs to a request with an unknown outcome.
pub(super) fn check_unknown(history: &History, replay: &Replay<'_>, verdict: &mut Verdict) {
    let mut groups: BTreeMap<Identical<'_>, Group<'_>> = BTreeMap::new();
    for record in &history.records {
        if let Some(identical) = Identical::of_record(record) {
            let group = groups.entry(identical).or_default();
            group.unknown += u64::from(record.reply == Reply::Unknown);
            group.records.push(record);
        }
    }
    for (operation, logged) in &replay.operations {
        let is_unrecorded = history.unrecorded.contains(&logged.lock);
        if is_unrecorded || logged.claimed_by.is_some() || replay.resumed.contains(operation) {
            continue;
        }
        let group = groups.get_mut(&Identical::of_operation(logged));
        let is_requested = |group: &&mut Group<'_>| group.records.iter().any(|r| logged.is_of(r));
        if let Some(group) = group.filter(is_requested) {
            group.unclaimed.push(logged);
        } else {
            let what = format!(
                "entry {} has an operation that no client requested: {:?} of {:?} as {:?}",
                logged.index, logged.op, logged.lock, logged.holder
            );
            broken(verdict, Check::ExactlyOnce, what);
        }
    }
    for group in groups.values() {
        check_group(group, replay, verdict);
    }
}

fn check_group(group: &Group<'_>, replay: &Replay<'_>, verdict: &mut Verdict) {
    if group.unclaimed.len() as u64 > group.unknown {
        let entries: Vec<u64> = group.unclaimed.iter().map(|logged| logged.index).collect();
        let what = format!(
            "{} of these requests have no known outcome, and the log has more: entries {entries:?}, {}",
            group.unknown,
            describe::record(group.records[0])
        );
        broken(verdict, Check::ExactlyOnce, what);
        return;
    }
    if replay.now_ms.is_empty() || replay.first_index > 1 {
        let unknown = group.records.iter().filter(|r| r.reply == Reply::Unknown);
        let why = |record| format!("the log is incomplete: {}", describe::record(record));
        verdict.undecided.extend(unknown.map(|record| why(record)));
        return;
    }
    let effects = group.unclaimed.iter().filter(|logged| logged.took_effect);
    let took_effect = (effects.count() as u64).min(group.unknown);
    verdict.resolved += group.unknown;
    verdict.took_effect += took_effect;
    verdict.without_effect += group.unknown - took_effect;
}

/// Checks that no node marks an operation as answered while its client waits. The client gets a 504
/// ten seconds after its window, and the operation has no effect after that.
pub(super) fn check_stale(history: &History, replay: &Replay<'_>, verdict: &mut Verdict) {
    const UNKNOWN_AFTER_MS: u64 = 10_000;
    for record in &history.records {
        let given_up = later(record.invoked, record.window_ms() + UNKNOWN_AFTER_MS);
        if record.details.no_reply != Some(NoReply::OutcomeUnknown) || record.returned >= given_up {
            continue;
        }
        let stale = replay.operations_of(record).iter().find(|id| {
            let logged = &replay.operations[id];
            id.node == record.node && logged.is_stale && logged.is_of(record)
        });
        if let Some(operation) = stale {
            let what = format!(
                "{operation:?} was declared answered while its client waited: {}",
                describe::record(record)
            );
            broken(verdict, Check::ExactlyOnce, what);
        }
    }
}

/// W2: a grant that is released as undelivered was not delivered.
pub(super) fn check_released_grants(history: &History, replay: &Replay<'_>, verdict: &mut Verdict) {
    // Only a complete log shows which operation answered which client.
    if replay.first_index > 1 {
        return;
    }
    for (index, operation) in &replay.abandoned {
        let logged = replay.operations.get(operation);
        let Some(number) = logged.and_then(|logged| logged.claimed_by) else {
            continue;
        };
        let record = &history.records[number];
        // If one entry answered two identical requests, the other may have disconnected.
        let is_sure = replay.operations_of(record).iter().all(|id| {
            let other = &replay.operations[id];
            id.node != record.node || other.claimed_by.is_some() || !other.is_of(record)
        });
        if operation.node == record.node && is_sure && matches!(record.reply, Reply::Granted { .. })
        {
            let what = format!(
                "entry {index} releases a grant as undelivered, but the client received it: {}",
                describe::record(record)
            );
            broken(verdict, Check::FullLease, what);
        }
    }
}
