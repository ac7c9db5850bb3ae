//! Random histories in which many clients meet on a few locks.

use evermind_lock::claim::LockMode;
use evermind_lock::member::Role;
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;

use super::{How, Planned, Take, What, follow_up, named};

/// Many clients of one shared lock or semaphore, within seconds.
pub(crate) fn crowded() -> impl Strategy<Value = Vec<Planned>> {
    (0..2_usize).prop_flat_map(|key| vec(crowded_at(key), 1..120))
}

fn crowded_at(key: usize) -> impl Strategy<Value = Planned> {
    let caller = || prop_oneof![8 => Just(1), 1 => 3..=5_u64];
    let uuid = || 0..8_usize;
    let window = prop_oneof![1 => Just(0), 5 => 1_000..20_000_u64];
    let acquire = (caller(), uuid(), 1..4_000_u64, 0..9_u32, window).prop_map(
        move |(caller, holder, lease_ms, retry_attempts, window_ms)| What::Acquire {
            caller,
            key,
            holder,
            lease_ms,
            retry_attempts,
            window_ms,
            named: None,
        },
    );
    let release = (caller(), uuid()).prop_map(move |(caller, holder)| What::Release {
        caller,
        key,
        holder,
        named: None,
    });
    let extend = (
        caller(),
        uuid(),
        prop_oneof![1..4_000_u64, 50_000..70_000_u64],
    )
        .prop_map(move |(caller, holder, by_ms)| What::Extend {
            caller,
            key,
            holder,
            by_ms,
            named: None,
        });
    let limit = prop_oneof![1 => Just(1), 3 => 2..7_u32];
    let what = prop_oneof![
        12 => acquire,
        5 => release,
        8 => follow_up(),
        2 => (1..6_u64).prop_map(move |back| What::ForceRelease(key, 0, back, None)),
        1 => (0..2_u64).prop_map(|id| What::Session(1, id, None, false)),
        2 => (0..2_u64, 1_000..9_000_u64).prop_map(|(id, ttl_ms)| What::Session(1, id, Some(ttl_ms), true)),
        5 => extend,
        3 => (1..12_usize, limit).prop_map(|(back, limit)| What::SetLimit(back, limit, None)),
        2 => (0..20_usize).prop_map(What::Abandon),
        1 => (0..20_usize).prop_map(What::Reattach),
        1 => (0..3_usize, 0..2_u64).prop_map(|(server, back)| What::DetachNode { server, back }),
        1 => Just(What::Expire),
        1 => (0..3_u8, 3..6_u8).prop_map(|(licence, key)| What::DeleteKey(licence, key)),
    ];
    let after = prop_oneof![3 => Just(0), 4 => 1..200_u64, 1 => 200..2_000_u64];
    (after, 0..3_usize, what).prop_map(|(after_ms, server, what)| Planned {
        after_ms,
        wall_after_ms: after_ms,
        server,
        how: How::New(40),
        what,
    })
}

/// Floods of similar acquires by three identities. Their grants and waits expire together, and more
/// requests arrive during the backlog.
pub(crate) fn flooded() -> impl Strategy<Value = Vec<Planned>> {
    let wave = (
        vec((take(), flood_size()), 1..4),
        0..6_u8,
        vec(after_flood(), 1..40),
    );
    vec(wave, 1..3).prop_map(|waves| {
        let mut plans =
            Vec::from([What::Found, What::Change(3, Role::Leaving, None)].map(Planned::at_once));
        for (floods, kind, after) in waves {
            for (take, (size, ttls)) in &floods {
                plans.extend(flood(take, *size, *ttls).map(Planned::at_once));
            }
            let largest = floods.iter().max_by_key(|(_, (size, _))| *size);
            plans.extend(probe(&largest.unwrap().0, kind).into_iter().chain(after));
        }
        plans
    })
}

/// Each API key has three sessions, so that the oldest holder's is not always the first to end.
fn session_of(caller: u64, number: u64) -> u64 {
    caller * 3 + number % 3
}

/// Key 0 is a shared lock, key 1 a semaphore, key 2 exclusive. The keys from 10 are for multi-key
/// requests.
fn take() -> impl Strategy<Value = Take> {
    let permits = LockMode::Permits {
        permits: 1,
        limit: 120,
    };
    let claim = prop_oneof![
        3 => Just((0, 1, LockMode::Shared)),
        2 => Just((0, 1, LockMode::Exclusive)),
        3 => Just((1, 1, permits)),
        1 => (1..3_usize, 1..3_usize).prop_map(|(key, count)| (key, count, LockMode::Exclusive)),
        3 => (10..14_usize, prop_oneof![1..4_usize, Just(64)])
            .prop_map(|(key, count)| (key, count, LockMode::Exclusive)),
    ];
    let caller = prop::sample::select(&[1, 1, 3, 3, 2, 6][..]);
    let window = prop_oneof![2 => Just(0), 2 => 500..4_000_u64, 2 => Just(100_000)];
    let session = option::weighted(0.3, 0..3_u64);
    (
        caller,
        claim,
        0..8_usize,
        500..4_000_u64,
        session,
        window,
        named(),
    )
        .prop_map(
            |(caller, (key, key_count, mode), holder, lease_ms, session, window_ms, named)| Take {
                caller,
                key,
                key_count,
                holder,
                mode,
                lease_ms,
                session: session.map(|number| session_of(caller, number)),
                window_ms,
                named,
            },
        )
}

/// The number of acquires in a flood, and the TTLs of its three sessions.
fn flood_size() -> impl Strategy<Value = (usize, [u64; 3])> {
    let ttl = || 1_000..5_000_u64;
    (
        prop_oneof![2..20_usize, 70..150_usize],
        [ttl(), ttl(), ttl()],
    )
}

/// Opens the caller's sessions, and repeats an acquire for many uuids.
fn flood(take: &Take, size: usize, ttls: [u64; 3]) -> impl Iterator<Item = What> {
    let caller = take.caller;
    let open =
        move |(at, ttl_ms)| What::Session(caller, session_of(caller, at), Some(ttl_ms), true);
    // From keys 10 and 11, each uuid takes keys of its own.
    let spread = if (10..12).contains(&take.key) {
        take.key_count
    } else {
        0
    };
    let size = if take.key_count > 3 { 3 } else { size };
    let takes = (0..size).map(move |at| {
        What::Take(Take {
            key: take.key + at * spread,
            holder: take.holder + at,
            lease_ms: take.lease_ms + at as u64 % 7,
            session: take.session.map(|_| session_of(caller, at.min(2) as u64)),
            named: None,
            ..take.clone()
        })
    });
    (0..).zip(ttls).map(open).chain(takes)
}

/// The first commands after a flood has expired: those that depend on its removal, or none.
fn probe(flood: &Take, kind: u8) -> Vec<Planned> {
    let again = |key_count, window_ms| {
        What::Take(Take {
            key_count,
            window_ms,
            session: None,
            ..flood.clone()
        })
    };
    let date = |date| What::Update(3, None, Some(date));
    let steps = match kind {
        0 => vec![again(1, 0)],
        1 => vec![again(1, 1_000)],
        2 if flood.key != 2 => vec![again(64, 0)],
        3 => vec![What::SetLimit(500, 100, None)],
        4 => vec![date(Some(0)), date(None)],
        _ => Vec::new(),
    };
    let late = |what| Planned {
        after_ms: 5_000,
        ..Planned::at_once(what)
    };
    steps.into_iter().map(late).collect()
}

fn after_flood() -> impl Strategy<Value = Planned> {
    let what = prop_oneof![
        16 => take().prop_map(What::Take),
        8 => follow_up(),
        3 => (0..2_usize, 1..200_u64).prop_map(|(key, back)| What::ForceRelease(key, 0, back, None)),
        2 => (1..200_usize, 0..130_u32).prop_map(|(back, limit)| What::SetLimit(back, limit, None)),
        // The licence of API key 3 expires, or is renewed.
        4 => option::of(Just(0)).prop_map(|date| What::Update(3, None, Some(date))),
        1 => (0..20_usize).prop_map(What::Abandon),
        2 => (0..20_usize).prop_map(What::Reattach),
        2 => prop_oneof![Just(0), Just(2)].prop_map(|server| What::DetachNode { server, back: 0 }),
        2 => Just(What::Remove(3)),
        1 => (0..3_u64).prop_map(|at| What::Session(1, session_of(1, at), None, false)),
        2 => Just(What::Expire),
    ];
    let after = prop_oneof![8 => Just(0), 4 => 1..200_u64, 3 => 1_000..6_000_u64];
    (after, 0..3_usize, what).prop_map(|(after_ms, server, what)| Planned {
        after_ms,
        wall_after_ms: after_ms,
        server,
        ..Planned::at_once(what)
    })
}
