//! The steps of a history, and its time.

use evermind_lock::command::{Idempotency, LicenceId};
use evermind_lock::limits::LEASE_MS_MAX;
use evermind_lock::names::{IdempotencyKey, IdentityId};
use proptest::prelude::*;

pub(super) const KEYS: u8 = 2;
pub(super) const HOLDERS: u8 = 4;
pub(super) const NODES: u8 = 3;
const RETRIES_MAX: u32 = 9;
/// API keys. The first two are configured.
pub(super) const CALLERS: u8 = 6;
/// The licence with a quota.
pub(super) const LIMITED: LicenceId = LicenceId(3);
pub(super) const LIMITED_TO: u64 = 12;
/// The licence that expires.
pub(super) const DATED: LicenceId = LicenceId(4);
pub(super) const DATED_UNTIL_MS: u64 = 50 * DAY_MS;
pub(super) const DAY_MS: u64 = 86_400_000;

/// One step. Keys and holders are few, so that requests meet.
#[derive(Debug, Clone)]
pub(super) enum Step {
    /// A new operation of a node.
    Operate {
        node: u8,
        answered: bool,
        what: What,
    },
    /// A duplicate of an earlier entry.
    Again { which: prop::sample::Index },
    /// A command of the cluster itself.
    Cluster(Own),
    /// A node restarts.
    Restart { node: u8 },
}

#[derive(Debug, Clone)]
#[allow(clippy::option_option, reason = "unchanged, removed, or a value")]
pub(super) enum What {
    Acquire {
        caller: u8,
        key: u8,
        holder: u8,
        lease_ms: u64,
        window_ms: u64,
        retries: u32,
        named: Option<(u8, u8)>,
    },
    Extend {
        caller: u8,
        key: u8,
        holder: u8,
        by_ms: u64,
        named: Option<(u8, u8)>,
    },
    Release {
        caller: u8,
        key: u8,
        holder: u8,
        named: Option<(u8, u8)>,
    },
    DeleteKey {
        caller: u8,
    },
    Revoke {
        caller: u8,
    },
    /// Updates the caller's licence.
    Update {
        caller: u8,
        /// Only of the licence with a quota: the observer does not count the usage of months.
        limit: Option<Option<u64>>,
        /// The day since 1970 on which it expires.
        until_day: Option<Option<u64>>,
    },
    /// Abandons an acquire of this node.
    Abandon(prop::sample::Index),
    Reattach(prop::sample::Index),
}

#[derive(Debug, Clone)]
pub(super) enum Own {
    Expire,
    DetachNode { node: u8, incarnations_ago: u64 },
}

/// The advance of time before a step.
#[derive(Debug, Clone)]
pub(super) enum Time {
    On(u64),
    /// Only the wall clock advances, by days.
    Days(u64),
    Back(u64),
    OtherTerm(u64),
    Unstamped,
}

pub(super) fn named() -> impl Strategy<Value = Option<(u8, u8)>> {
    prop::option::weighted(0.3, (0..3_u8, prop_oneof![9 => Just(0_u8), 1 => Just(1)]))
}

pub(super) fn what() -> impl Strategy<Value = What> {
    let request = || (1..=CALLERS, 0..KEYS, 0..HOLDERS);
    let lease_ms = prop_oneof![5 => 1..3000_u64, 1 => Just(LEASE_MS_MAX)];
    let window_ms = prop_oneof![1 => Just(0), 4 => 1..8000_u64];
    prop_oneof![
        6 => (request(), lease_ms, window_ms, 0..=RETRIES_MAX, named()).prop_map(
            |((caller, key, holder), lease_ms, window_ms, retries, named)| What::Acquire {
                caller, key, holder, lease_ms, window_ms, retries, named
            }
        ),
        1 => (request(), 1..LEASE_MS_MAX, named()).prop_map(
            |((caller, key, holder), by_ms, named)| What::Extend {
                caller, key, holder, by_ms, named
            }
        ),
        1 => (request(), 1..2000_u64, named()).prop_map(
            |((caller, key, holder), by_ms, named)| What::Extend {
                caller, key, holder, by_ms, named
            }
        ),
        3 => (request(), named()).prop_map(
            |((caller, key, holder), named)| What::Release { caller, key, holder, named }
        ),
        2 => any::<prop::sample::Index>().prop_map(What::Abandon),
        2 => any::<prop::sample::Index>().prop_map(What::Reattach),
    ]
}

/// Rare, as it is permanent.
fn ending() -> impl Strategy<Value = What> {
    prop_oneof![
        (3..=CALLERS).prop_map(|caller| What::DeleteKey { caller }),
        (3..=CALLERS).prop_map(|caller| What::Revoke { caller }),
    ]
}

fn update() -> impl Strategy<Value = What> {
    let limit = prop::option::of(prop::option::weighted(0.8, 0..2 * LIMITED_TO));
    let until_day = prop::option::of(prop::option::weighted(0.8, 0..100_u64));
    (3..=CALLERS, limit, until_day).prop_map(|(caller, limit, until_day)| What::Update {
        caller,
        limit,
        until_day,
    })
}

pub(super) fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => (1..=NODES, any::<bool>(), what())
            .prop_map(|(node, answered, what)| Step::Operate { node, answered, what }),
        1 => (1..=NODES, any::<bool>(), prop_oneof![3 => what(), 1 => ending(), 3 => update()])
            .prop_map(|(node, answered, what)| Step::Operate { node, answered, what }),
        3 => any::<prop::sample::Index>().prop_map(|which| Step::Again { which }),
        1 => Just(Step::Cluster(Own::Expire)),
        1 => (1..=NODES, 0..2_u64)
            .prop_map(|(node, incarnations_ago)| Step::Cluster(Own::DetachNode { node, incarnations_ago })),
        1 => (1..=NODES).prop_map(|node| Step::Restart { node }),
    ]
}

pub(super) fn time() -> impl Strategy<Value = Time> {
    prop_oneof![
        4 => Just(Time::On(0)),
        6 => (0..1500_u64).prop_map(Time::On),
        1 => (0..70_000_u64).prop_map(Time::On),
        1 => (1..20_u64).prop_map(Time::Days),
        1 => (1..5000_u64).prop_map(Time::Back),
        1 => (1..100_000_u64).prop_map(Time::OtherTerm),
        1 => Just(Time::Unstamped),
    ]
}

pub(super) fn name(prefix: char, number: u8) -> String {
    format!("{prefix}{number}")
}

/// Another request has another digest, as in the API. An acquire's holder is no part of it: the
/// uuid may have been left out.
pub(super) fn idempotency(named: Option<(u8, u8)>, on: u8, by: Option<u8>) -> Option<Idempotency> {
    let mut fingerprint = [0; 16];
    named.map(|(key, body)| {
        fingerprint[..3].copy_from_slice(&[body, on, by.map_or(0, |by| by + 1)]);
        Idempotency {
            name: IdempotencyKey::new(&name('i', key)).unwrap().into(),
            fingerprint,
        }
    })
}

/// API keys with odd numbers share an identity, and so do those with even ones.
pub(super) fn identity(caller: u8) -> IdentityId {
    IdentityId::new(&name('t', 2 - caller % 2)).unwrap()
}

/// The licence of an API key. 4 and 6 share one.
pub(super) fn licence_of(caller: u8) -> LicenceId {
    match caller {
        3 => LIMITED,
        4 | 6 => DATED,
        5 => LicenceId(5),
        other => LicenceId(u64::from(other)),
    }
}
