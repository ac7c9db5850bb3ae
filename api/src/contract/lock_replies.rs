//! Converts locks and waiters to their JSON types, without copying strings.

use evermind_lock::claim::LockMode;
use evermind_lock::command::{Description, KeySet};
use evermind_lock::limits::{LONG_LEASE_MS_MAX, NO_EXPIRY};
use evermind_lock::names::{Holder, Key, Metadata, Owner};
use evermind_lock::stage::StageView;
use evermind_lock::view::{self, GrantView, LockView, WaiterView};
use evermind_protocol::{
    self as protocol, GrantConfig, LockInfo, LockQueue, LocksPage, Mode, SharedHolder, StageInfo,
    WaiterInfo, WaitersPage,
};
use serde_json::value::RawValue;

use super::ids::cursor;
use super::ids::key_id;

/// The parameters of an acquire, as returned in its response.
pub(crate) type Config = GrantConfig<Key, KeySet, Holder, Owner>;

/// Returns a lease as responses show it. [`NO_EXPIRY`] becomes the longest finite lease, which is a
/// safe lower bound for a client that does not know `noExpiry`.
pub(crate) fn shown_ms(lease_ms: u64) -> u64 {
    lease_ms.min(LONG_LEASE_MS_MAX)
}

pub(super) fn owner(description: &Description) -> Option<&str> {
    description.owner.as_ref().map(Owner::as_str)
}

pub(super) fn metadata(description: &Description) -> Option<&RawValue> {
    let text = description.metadata.as_ref().map(Metadata::as_str)?;
    // Always valid, because `serde_json` wrote it.
    serde_json::from_str(text).ok()
}

/// Returns the keys that start with `prefix`, the prefix of the reader's API key.
fn key_names<'a>(keys: &'a KeySet, prefix: &str) -> Vec<&'a str> {
    let names = keys.iter().map(Key::as_str);
    names.filter(|name| name.starts_with(prefix)).collect()
}

pub(crate) fn mode_fields(mode: LockMode) -> protocol::LockMode {
    protocol::LockMode {
        mode: (mode == LockMode::Shared).then_some(Mode::Shared),
        permits: mode.limit().map(|_| mode.permits()),
        limit: mode.limit(),
    }
}

pub(crate) fn lock_info<'a>(view: &'a LockView, prefix: &str) -> LockInfo<&'a str, &'a RawValue> {
    let grant = view.oldest();
    let is_shared = grant.mode != LockMode::Exclusive;
    let mut mode = mode_fields(grant.mode);
    let permits = u32::try_from(view.permits).unwrap_or(u32::MAX);
    mode.permits = mode.limit.map(|_| permits);
    let holders = view.grants.iter().filter(|_| is_shared);
    LockInfo {
        key: view.key.as_str(),
        fencing_token: grant.fencing_token,
        expires_in_ms: shown_ms(grant.expires_in_ms),
        no_expiry: grant.expires_in_ms == NO_EXPIRY,
        held_for_ms: grant.held_ms,
        api_key: grant.api_key.map(key_id),
        released: grant.is_released,
        forced: grant.is_forced,
        stage: grant.stage.as_ref().map(stage_info),
        waiting: view.waiting,
        fifo: grant.fifo,
        owner: owner(&grant.description),
        metadata: metadata(&grant.description),
        mode,
        keys: grant.keys.all().map(|keys| key_names(keys, prefix)),
        any_of: grant.keys.pool().map(|pool| key_names(pool, prefix)),
        holders: holders.map(shared_holder).collect(),
        holder_count: is_shared.then_some(view.holders),
        fence_from: view.fence_from,
        delay_ms: (view.holders == 0).then_some(grant.expires_in_ms),
        freeze: None,
    }
}

pub(crate) fn stage_info(stage: &StageView) -> StageInfo {
    StageInfo {
        number: stage.number,
        owner: stage.owner.as_ref().map(Owner::to_string),
        running_for_ms: stage.running_ms,
        expires_in_ms: stage.expires_in_ms,
        release_pending: stage.is_release_pending,
    }
}

fn shared_holder(grant: &GrantView) -> SharedHolder<&str, &RawValue> {
    SharedHolder {
        fencing_token: grant.fencing_token,
        expires_in_ms: grant.expires_in_ms,
        held_for_ms: grant.held_ms,
        api_key: grant.api_key.map(key_id),
        released: grant.is_released,
        forced: grant.is_forced,
        stage: grant.stage.as_ref().map(stage_info),
        permits: mode_fields(grant.mode).permits,
        owner: owner(&grant.description),
        metadata: metadata(&grant.description),
    }
}

pub(crate) fn locks_page<'a>(
    page: &'a view::LocksPage,
    prefix: &str,
) -> LocksPage<&'a str, &'a RawValue> {
    let queues = page.queues.iter().map(|queue| LockQueue {
        key: queue.key.as_str(),
        waiting: queue.waiting,
        waiters: (queue.waiters.iter())
            .map(|waiter| waiter_info(waiter, prefix))
            .collect(),
    });
    LocksPage {
        locks: page
            .locks
            .iter()
            .map(|lock| lock_info(lock, prefix))
            .collect(),
        queues: queues.collect(),
        cursor: page.next_after.as_ref().map(cursor),
    }
}

pub(crate) fn waiters_page<'a>(
    page: &'a view::WaitersPage,
    prefix: &str,
) -> WaitersPage<&'a str, &'a RawValue> {
    WaitersPage {
        waiters: page
            .waiters
            .iter()
            .map(|waiter| waiter_info(waiter, prefix))
            .collect(),
        cursor: page.next_after.map(|ticket| ticket.to_string()),
    }
}

fn waiter_info<'a>(waiter: &'a WaiterView, prefix: &str) -> WaiterInfo<&'a str, &'a RawValue> {
    WaiterInfo {
        ticket: waiter.ticket,
        waited_ms: waiter.waited_ms,
        fifo: waiter.fifo,
        connected: waiter.connected,
        suspended: waiter.is_suspended,
        owner: owner(&waiter.description),
        metadata: metadata(&waiter.description),
        mode: mode_fields(waiter.mode),
        any_of: waiter.keys.pool().map(|pool| key_names(pool, prefix)),
        keys: waiter.keys.all().map(|keys| key_names(keys, prefix)),
    }
}
