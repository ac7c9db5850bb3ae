use evermind_lock::freeze::FreezeView;
use evermind_lock::lock_event::{AcquireParams, EventDetails, FreezeEnd, WaitEnd};
use evermind_lock::names::{FreezeId, Reason, Resource};
use futures_util::FutureExt as _;

use super::*;

fn key(text: &str) -> Key {
    Key::new(text).unwrap()
}

fn new_log() -> Arc<LockEventLog> {
    Arc::new(LockEventLog::new(0))
}

fn watch(log: &Arc<LockEventLog>, tenant: &str, keys: &[&str]) -> ReleaseWatch {
    let licence = LicenceId((tenant == "own").into());
    let mut watch = ReleaseWatch::new(log, licence, &TenantId::new(tenant).unwrap());
    let keys: Vec<_> = keys.iter().copied().map(key).collect();
    watch.add(&keys).unwrap();
    watch
}

fn event(name: &str, change: LockChange) -> LockEvent {
    LockEvent {
        resource: Resource {
            tenant: TenantId::new("own").unwrap(),
            key: key(name),
        },
        change,
        at_ms: 0,
        held_ms: None,
        details: None,
        asked: AcquireParams::default(),
        outcome: None,
        api_key: None,
    }
}

fn append(log: &LockEventLog, event: LockEvent) {
    log.append(&mut vec![(1, event)], 1);
}

fn due(watch: &ReleaseWatch) -> String {
    let due_count = watch.changed().now_or_never().unwrap_or(0);
    let keys = watch.take();
    assert_eq!(keys.len(), due_count);
    keys.iter().map(Key::as_str).collect::<Vec<_>>().join(" ")
}

#[test]
fn every_end_notifies_all_watchers_of_that_lock_once() {
    let log = new_log();
    // More than a licence's subscriptions.
    let watches: Vec<_> = (0..300).map(|_| watch(&log, "own", &["a", "b"])).collect();
    let other_tenant = watch(&log, "other", &["a"]);
    for (change, expected) in [
        (LockChange::Granted(1, None), ""),
        (LockChange::Extended(1), ""),
        (LockChange::Released(1), "a"),
        (LockChange::Expired(1), "a"),
        (LockChange::ForceReleased(1), "a"),
        (LockChange::DelayEnded(1), "a"),
        (LockChange::WaitEnded(1, WaitEnd::SessionEnded), "a"),
    ] {
        append(&log, event("a", change));
        append(&log, event("a", change));
        for watch in &watches {
            assert_eq!(due(watch), expected, "{change:?}");
        }
    }
    assert_eq!(due(&other_tenant), "");
    drop((watches, other_tenant));
    assert!(log.0.lock().release_watchers.tenants.is_empty());
}

#[test]
fn the_end_of_a_freeze_and_a_snapshot_notify_every_lock_that_they_cover() {
    let log = new_log();
    let watch = watch(&log, "own", &["a", "b", "b/1", "c"]);
    for (target, expected) in [
        (FreezeTarget::Key(key("b")), "b"),
        (FreezeTarget::Prefix(key("b")), "b b/1"),
        (FreezeTarget::Prefix(key("ab")), ""),
        (FreezeTarget::All, "a b b/1 c"),
    ] {
        let mut unfrozen = event("-", LockChange::Unfrozen(FreezeEnd::Removed));
        unfrozen.details = Some(Box::new(EventDetails::Freeze(FreezeView {
            id: FreezeId::new("sale").unwrap(),
            target,
            owner: None,
            reason: Reason::new("test").unwrap(),
            age_ms: 0,
            expires_in_ms: 0,
        })));
        append(&log, unfrozen);
        assert_eq!(due(&watch), expected);
    }
    log.restart(9);
    assert_eq!(due(&watch), "a b b/1 c");
}

#[test]
fn a_lock_is_watched_until_its_last_removal() {
    let log = new_log();
    let mut watch = watch(&log, "own", &["a", "a"]);
    for expected in ["a", ""] {
        append(&log, event("a", LockChange::Released(1)));
        watch.remove(&key("a"));
        assert_eq!(due(&watch), expected);
    }
    let state = log.0.lock();
    assert!(state.release_watchers.tenants.is_empty());
    assert_eq!(state.watched_lock_shares.usage(LicenceId(1)).units, 0);
}

#[test]
fn a_licence_cannot_take_the_room_of_the_others() {
    let log = new_log();
    let mut greedy = watch(&log, "own", &[]);
    greedy.permit.grow(32_767).unwrap();
    assert!(greedy.add(&[key("a"), key("b")]).is_err());
    assert!(log.0.lock().release_watchers.tenants.is_empty());
    greedy.add(&[key("a")]).unwrap();
    drop(watch(&log, "other", &["a", "b"]));
}
