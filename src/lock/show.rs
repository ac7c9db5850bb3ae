//! Locks as tables.

use evermind_client::{LockInfo, Mode, SharedHolder};

use super::admin::shown;
use crate::cli::{duration, table};

pub(super) fn one(lock: &LockInfo) -> String {
    if lock.holders.is_empty() {
        table(std::slice::from_ref(lock))
    } else {
        holders(lock)
    }
}

/// Formats a shared lock or semaphore, with one row per holder.
fn holders(lock: &LockInfo) -> String {
    let row = |holder: &SharedHolder| {
        vec![
            holder.fencing_token.to_string(),
            duration::show(holder.expires_in_ms),
            held_for(holder.held_for_ms),
            holder.permits.unwrap_or(1).to_string(),
            shown(holder.api_key.as_deref()),
            owner(holder.owner.as_deref(), holder.released),
        ]
    };
    let rows: Vec<_> = lock.holders.iter().map(row).collect();
    let (key, waiting, how) = (&lock.key, lock.waiting, share(lock));
    let holders = lock.holder_count.unwrap_or_default();
    let header = ["TOKEN", "LEFT", "HELD", "PERMITS", "API KEY", "OWNER"];
    let rows = table::render(&header, &rows);
    format!("{key}: {how}, holders {holders}, waiting {waiting}\n{rows}")
}

fn held_for(ms: Option<u64>) -> String {
    ms.map_or_else(|| shown(None), duration::show)
}

/// Returns a holder's owner label, and marks a holder that has released the lock with `--after`.
fn owner(label: Option<&str>, is_released: bool) -> String {
    shown(label) + if is_released { " (released)" } else { "" }
}

fn share(lock: &LockInfo) -> String {
    match (lock.share.permits, lock.share.limit) {
        (Some(permits), Some(limit)) => format!("{permits} of {limit} permits"),
        _ => lock
            .share
            .mode
            .clone()
            .unwrap_or(Mode::Exclusive)
            .to_string(),
    }
}

/// Returns the oldest holder's owner label, followed by the number of other holders.
pub(crate) fn owners(lock: &LockInfo) -> String {
    let owner = owner(lock.owner.as_deref(), lock.released);
    match lock.holder_count {
        _ if lock.delay_ms.is_some() => "(expired; lock delay)".to_owned(),
        Some(count @ 2..) => format!("{owner} +{}", count - 1),
        _ => owner,
    }
}

pub(super) fn table(locks: &[LockInfo]) -> String {
    // Show the mode column only if some lock is shared.
    let has_shares = locks.iter().any(|lock| !lock.holders.is_empty());
    let row = |lock: &LockInfo| {
        let mut row = vec![
            lock.key.clone(),
            lock.fencing_token.to_string(),
            duration::show(lock.expires_in_ms),
            held_for(lock.held_for_ms),
            lock.waiting.to_string(),
            if lock.fifo { "yes" } else { "no" }.to_owned(),
        ];
        if has_shares {
            row.push(share(lock));
        }
        row.extend([shown(lock.api_key.as_deref()), owners(lock)]);
        row
    };
    let rows: Vec<_> = locks.iter().map(row).collect();
    let mut header = vec!["KEY", "TOKEN", "LEFT", "HELD", "WAITING", "FIFO"];
    if has_shares {
        header.push("MODE");
    }
    header.extend(["API KEY", "OWNER"]);
    table::render(&header, &rows)
}
