//! Checks the calls that a request made to the node.

use std::collections::BTreeMap;

use evermind_lock::command::{Action, Idempotency, LeaseChange, RequestName};
use evermind_lock::limits::NO_EXPIRY;
use evermind_lock::names::Key;

use super::contract::{LEASE_MS_MAX, Value, key_text};
use super::fake::Listing;

/// Checks that a listing is within the limits of the contract.
pub(super) fn check_listing(listing: &Listing) {
    // A snapshot for an event stream is limited in bytes only.
    assert!((1..=1000).contains(&listing.limit) || listing.limit == usize::MAX);
    assert!(listing.prefix.len() <= 32 << 10);
    assert!((listing.after.as_ref()).is_none_or(|key| key_text(key.as_str())));
}

/// Checks that an action is within the limits of the contract.
pub(super) fn check_limits(action: &Action) {
    match action {
        Action::Acquire(request) => {
            names(request.claim.first_key(), &request.holder.text());
            idempotent(request.idempotency.as_ref());
            assert!(is_lease(request.claim.lease_ms));
            assert!(request.retry_attempts <= 1000);
            assert!(request.window_ms <= 600_000);
        }
        Action::Extend(request) => {
            names(request.keys.first(), &request.holder.text());
            idempotent(request.idempotency.as_ref());
            assert!(is_lease(request.change.ms()));
        }
        Action::Release(request) => {
            names(request.keys.first(), &request.holder.text());
            idempotent(request.idempotency.as_ref());
            assert!(request.after_ms <= LEASE_MS_MAX);
        }
        Action::CreateLicence(create) => {
            let tenant = create.tenant.as_str();
            assert!((1..=64).contains(&tenant.len()));
            let allowed = |b: u8| b.is_ascii_alphanumeric() || b == b'_' || b == b'-';
            assert!(tenant.bytes().all(allowed));
            assert!((1..=128).contains(&create.name.as_str().len()));
            assert!(create.limit.is_none_or(|limit| limit < 1 << 53));
        }
        _ => {}
    }
}

/// Checks that an action matches the fields of the request.
pub(super) fn check_against(action: &Action, values: &BTreeMap<&'static str, Value>) {
    let text = |name: &str| match values.get(name) {
        Some(Value::Text(text)) => Some(text.as_str()),
        _ => None,
    };
    let number = |name: &str, default: u64| match values.get(name) {
        Some(Value::Number(number)) => *number,
        _ => default,
    };
    let flag = |name: &str| values.get(name) == Some(&Value::Flag(true));
    match action {
        Action::Acquire(request) => {
            assert_eq!(Some(request.claim.first_key().as_str()), text("key"));
            // The server generates a uuid if there is none.
            let uuid = request.holder.text();
            assert_eq!(&*uuid, text("uuid").unwrap_or(&uuid));
            assert_eq!(request.claim.lease_ms, number("lease", 10_000));
            let attempts = number("retryAttempts", 10);
            assert_eq!(u64::from(request.retry_attempts), attempts);
            let delay = number("retryDelay", 500);
            let jitter = number("retryJitter", 0);
            let window = attempts * delay..=attempts * (delay + jitter);
            assert!(window.contains(&request.window_ms));
            assert_eq!(request.fifo, flag("fifo"));
        }
        Action::Extend(request) => {
            assert_eq!(Some(request.keys.first().as_str()), text("key"));
            assert_eq!(Some(&*request.holder.text()), text("uuid"));
            assert_eq!(request.change, LeaseChange::Add(number("extendBy", 0)));
        }
        Action::Release(request) => {
            assert_eq!(Some(request.keys.first().as_str()), text("key"));
            assert_eq!(Some(&*request.holder.text()), text("uuid"));
            assert_eq!(request.after_ms, number("after", 0));
        }
        other => panic!("{other:?} of a lock request"),
    }
}

fn is_lease(ms: u64) -> bool {
    ms == NO_EXPIRY || (1..=LEASE_MS_MAX).contains(&ms)
}

fn names(key: &Key, holder: &str) {
    assert!(key_text(key.as_str()));
    assert!((1..=128).contains(&holder.len()) && holder.bytes().all(|b| b.is_ascii_graphic()));
}

fn idempotent(idempotency: Option<&Idempotency>) {
    if let Some(Idempotency {
        name: RequestName::Key(key),
        ..
    }) = idempotency
    {
        let text = key.as_str();
        assert!((1..=128).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_graphic()));
    }
}
