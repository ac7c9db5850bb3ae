use std::sync::Arc;

use evermind_lock::command::LicenceId;
use evermind_lock::freeze::{FreezeTarget, FreezeView};
use evermind_lock::lock_event::{AcquireParams, EventDetails, LockChange, LockEvent, LockUse};
use evermind_lock::names::{FreezeId, Key, Owner, Reason, Resource, TenantId};
use futures_util::FutureExt as _;

use super::ring::{LOCK_EVENTS_MAX, bytes};
use super::{EventFilter, EventPosition, EventsLost, LockEventLog, Subscription};

const LICENCE: Option<LicenceId> = Some(LicenceId(1));

fn event(tenant: &str, key: &str, token: u64) -> LockEvent {
    LockEvent {
        resource: Resource {
            tenant: TenantId::new(tenant).unwrap(),
            key: Key::new(key).unwrap(),
        },
        change: LockChange::Granted(token, None),
        at_ms: 0,
        held_ms: None,
        details: None,
        asked: AcquireParams::default(),
        outcome: None,
        api_key: None,
    }
}

fn of(tenant: &str, prefix: &str) -> EventFilter {
    EventFilter {
        tenant: Some(TenantId::new(tenant).unwrap()),
        prefix: prefix.to_owned(),
        is_exact: false,
        has_optional: false,
    }
}

fn tokens(subscription: &mut Subscription) -> Vec<u64> {
    let batch = subscription.read(|_| true).unwrap();
    let token = |event: &LockEvent| match event.change {
        LockChange::Granted(token, _) | LockChange::Extended(token) => token,
        other => panic!("{other:?}"),
    };
    batch.events.iter().map(|(_, event)| token(event)).collect()
}

#[test]
fn a_client_gets_what_it_watches_and_is_woken_by_nothing_else() {
    let log = Arc::new(LockEventLog::new(4));
    let mut jobs = Subscription::new(&log, LICENCE, of("a", "job/"), None).unwrap();
    let everything = EventFilter {
        tenant: None,
        ..of("a", "")
    };
    let mut operator = Subscription::new(&log, None, everything, None).unwrap();
    assert_eq!(tokens(&mut jobs), [0; 0]);
    log.append(
        &mut vec![(5, event("a", "other", 1)), (6, event("b", "job/1", 2))],
        7,
    );
    assert!(jobs.changed().now_or_never().is_none());
    log.append(
        &mut vec![(8, event("a", "job/é", 3)), (8, event("a", "job/", 4))],
        8,
    );
    assert!(jobs.changed().now_or_never().is_some());
    assert_eq!(tokens(&mut jobs), [3, 4]);
    assert_eq!(tokens(&mut operator), [1, 2, 3, 4]);
    drop(jobs);
    drop(operator);
    assert!(log.0.lock().subscribers.of_tenant.is_empty());
}

fn frozen(tenant: &str, target: FreezeTarget) -> LockEvent {
    let freeze = FreezeView {
        id: FreezeId::new("sale").unwrap(),
        target,
        owner: Owner::new("ann").ok(),
        reason: Reason::new("sale").unwrap(),
        age_ms: 0,
        expires_in_ms: 1,
    };
    LockEvent {
        resource: Resource::of_tenant(TenantId::new(tenant).unwrap()),
        change: LockChange::Frozen,
        details: Some(Box::new(EventDetails::Freeze(freeze))),
        ..event(tenant, "k", 0)
    }
}

#[test]
fn a_freeze_reaches_the_watchers_of_any_key_that_it_covers() {
    let key = |text: &str| FreezeTarget::Key(Key::new(text).unwrap());
    let prefix = |text: &str| FreezeTarget::Prefix(Key::new(text).unwrap());
    for (tenant, target, reaches_prefix, reaches_key) in [
        ("a", FreezeTarget::All, true, true),
        ("b", FreezeTarget::All, false, false),
        ("a", prefix("j"), true, true),
        ("a", prefix("job"), true, true),
        ("a", prefix("job/"), true, false),
        ("a", prefix("other"), false, false),
        ("a", key("j"), false, false),
        ("a", key("job"), true, true),
        ("a", key("job/1"), true, false),
    ] {
        for (is_exact, is_reached) in [(false, reaches_prefix), (true, reaches_key)] {
            let log = Arc::new(LockEventLog::new(0));
            let filter = EventFilter {
                is_exact,
                ..of("a", "job")
            };
            let mut live = Subscription::new(&log, LICENCE, filter.clone(), None).unwrap();
            assert_eq!(tokens(&mut live), [0; 0]);
            log.append(&mut vec![(1, frozen(tenant, target.clone()))], 1);
            let start = Some(EventPosition::after_entry(0));
            let resumed = Subscription::new(&log, LICENCE, filter, start).unwrap();
            for mut subscription in [live, resumed] {
                let count = subscription.read(|_| true).unwrap().events.len();
                assert_eq!(count, usize::from(is_reached), "{target:?} {is_exact}");
            }
        }
    }
    let same_size = event("a", "job/annsale", 0);
    assert_eq!(bytes(&frozen("a", prefix("job/"))), bytes(&same_size));
}

#[test]
fn a_position_is_the_same_on_every_node_and_leaves_no_gap() {
    let log = Arc::new(LockEventLog::new(0));
    let entries = |from: u64, to: u64| -> Vec<_> {
        (from..to)
            .flat_map(|index| {
                [
                    (index, event("a", "k", 2 * index)),
                    (index, event("a", "k", 2 * index + 1)),
                ]
            })
            .collect()
    };
    log.append(&mut entries(1, 4), 3);
    let after = EventPosition {
        log_index: 2,
        count: 1,
    };
    let mut resumed = Subscription::new(&log, LICENCE, of("a", ""), Some(after)).unwrap();
    assert_eq!(tokens(&mut resumed), [5, 6, 7]);
    // More than one batch.
    log.append(&mut entries(4, 400), 400);
    let mut read = Vec::new();
    while resumed.changed().now_or_never().is_some() {
        read.extend(tokens(&mut resumed));
    }
    assert_eq!(read, (8..800).collect::<Vec<_>>());
}

#[test]
fn a_client_learns_that_events_were_dropped() {
    let log = Arc::new(LockEventLog::new(0));
    let mut slow = Subscription::new(&log, LICENCE, of("a", ""), None).unwrap();
    for index in 1..=LOCK_EVENTS_MAX as u64 + 1 {
        log.append(&mut vec![(index, event("a", "k", index))], index);
    }
    assert!(matches!(slow.read(|_| true), Err(EventsLost::Gone { .. })));

    // A snapshot hides what happened before it.
    let mut other = Subscription::new(&log, LICENCE, of("a", ""), None).unwrap();
    log.restart(1 << 20);
    assert!(matches!(other.read(|_| true), Err(EventsLost::Gone { .. })));
}

#[test]
fn a_quiet_client_misses_nothing_when_others_fill_the_log() {
    let log = Arc::new(LockEventLog::new(0));
    let mut quiet = Subscription::new(&log, LICENCE, of("a", "mine"), None).unwrap();
    assert_eq!(tokens(&mut quiet), [0; 0]);
    for index in 1..=2 * LOCK_EVENTS_MAX as u64 {
        log.append(&mut vec![(index, event("a", "other", index))], index);
    }
    let next = 2 * LOCK_EVENTS_MAX as u64 + 1;
    log.append(&mut vec![(next, event("a", "mine", 7))], next);
    assert_eq!(tokens(&mut quiet), [7]);
}

#[test]
fn a_client_may_come_from_a_node_that_is_ahead() {
    let log = Arc::new(LockEventLog::new(3));
    let ahead = Some(EventPosition::after_entry(5));
    let mut client = Subscription::new(&log, LICENCE, of("a", ""), ahead).unwrap();
    for index in 4..8 {
        log.append(&mut vec![(index, event("a", "k", index))], index);
    }
    assert_eq!(tokens(&mut client), [6, 7]);
}

#[test]
fn a_hundred_greedy_licences_leave_subscribers_to_a_newcomer_and_to_operators() {
    let log = Arc::new(LockEventLog::new(0));
    let mut kept = Vec::new();
    while let Ok(subscription) = Subscription::new(&log, LICENCE, of("a", ""), None) {
        kept.push(subscription);
    }
    assert_eq!(kept.len(), 256);
    for number in 0..100 {
        let subscribe =
            || Subscription::new(&log, Some(LicenceId(number + 2)), of("a", ""), None).ok();
        kept.extend(std::iter::from_fn(subscribe));
    }
    assert!(Subscription::new(&log, Some(LicenceId(0)), of("a", ""), None).is_ok());
    let everything = EventFilter {
        tenant: None,
        ..of("any", "")
    };
    assert!(Subscription::new(&log, None, everything, None).is_ok());
}

#[test]
fn a_long_search_is_done_in_pieces() {
    let log = Arc::new(LockEventLog::new(0));
    for index in 1..=20_000 {
        log.append(&mut vec![(index, event("a", "other", index))], index);
    }
    log.append(&mut vec![(20_001, event("a", "mine", 7))], 20_001);
    let begin = Some(EventPosition::after_entry(0));
    let mut client = Subscription::new(&log, LICENCE, of("a", "mine"), begin).unwrap();
    assert!(client.is_outrun(client.position()));
    let mut pieces = 0;
    while tokens(&mut client).is_empty() {
        pieces += 1;
    }
    assert_eq!(pieces, 4);
    assert!(client.changed().now_or_never().is_none());
    assert!(!client.is_outrun(client.position()));
}

#[test]
fn a_refusal_is_no_event_and_has_no_position() {
    let log = Arc::new(LockEventLog::new(0));
    let mut subscription = Subscription::new(&log, LICENCE, of("a", ""), None).unwrap();
    let refused = LockEvent {
        change: LockChange::Used(LockUse::RefusedAtOnce),
        ..event("a", "k", 1)
    };
    log.append(&mut vec![(1, refused), (1, event("a", "k", 2))], 1);
    let batch = subscription.read(|_| true).unwrap();
    let [(position, event)] = &batch.events[..] else {
        panic!("{batch:?}");
    };
    assert_eq!(
        (position.count, event.change),
        (1, LockChange::Granted(2, None))
    );
}

#[test]
fn extensions_come_in_order_on_request_and_displace_nothing_else() {
    let log = Arc::new(LockEventLog::new(0));
    let all = EventFilter {
        has_optional: true,
        ..of("a", "")
    };
    let from_start =
        |filter| Subscription::new(&log, LICENCE, filter, Some(EventPosition::after_entry(0)));
    let extended = |token| LockEvent {
        change: LockChange::Extended(token),
        ..event("a", "k", 0)
    };
    log.append(
        &mut vec![
            (1, event("a", "k", 1)),
            (1, extended(2)),
            (2, event("a", "k", 3)),
            (3, extended(4)),
        ],
        3,
    );
    let mut asking = from_start(all.clone()).unwrap();
    let mut plain = from_start(of("a", "")).unwrap();
    assert_eq!(tokens(&mut asking), [1, 2, 3, 4]);
    assert_eq!(tokens(&mut plain), [1, 3]);

    for index in 4..=4 + LOCK_EVENTS_MAX as u64 {
        log.append(&mut vec![(index, extended(1))], index);
    }
    assert!(plain.changed().now_or_never().is_none());
    assert_eq!(tokens(&mut from_start(of("a", "")).unwrap()), [1, 3]);
    assert!(asking.read(|_| true).is_err() && from_start(all).is_err());
}
