//! Random histories.

mod crowds;
mod members;

use std::ops::Range;

use evermind_lock::claim::LockMode;
use evermind_lock::member::Role;
use proptest::option;
use proptest::prelude::*;

pub(crate) use self::crowds::{crowded, flooded};
pub(crate) use self::members::renamed;

/// One step of a history, without its log index.
#[derive(Debug, Clone)]
pub(crate) struct Planned {
    /// Cluster time since the previous step, in ms.
    pub(crate) after_ms: u64,
    /// Wall-clock time since the previous step, in ms.
    pub(crate) wall_after_ms: u64,
    pub(crate) server: usize,
    pub(crate) how: How,
    pub(crate) what: What,
}

/// The way in which a step enters the log.
#[derive(Debug, Clone, Copy)]
pub(crate) enum How {
    /// As a new operation. All operations before it are answered, except this many.
    New(u64),
    /// As a duplicate of an earlier operation, counted back from the newest.
    Again(usize),
    /// Under a new incarnation of its server.
    Reboot,
    /// With the stamp of another term, which is ignored.
    ForeignStamp,
    /// Without an operation id.
    Nameless,
}

#[derive(Debug, Clone)]
#[allow(clippy::option_option, reason = "unchanged, removed, or a value")]
pub(crate) enum What {
    Acquire {
        caller: u64,
        key: usize,
        holder: usize,
        lease_ms: u64,
        retry_attempts: u32,
        window_ms: u64,
        named: Option<Named>,
    },
    Extend {
        caller: u64,
        key: usize,
        holder: usize,
        by_ms: u64,
        named: Option<Named>,
    },
    Release {
        caller: u64,
        key: usize,
        holder: usize,
        named: Option<Named>,
    },
    Take(Take),
    /// Repeats an acquire, counted back from the newest, as a new request: with this window in ms,
    /// in shared mode if the flag is set, and with this name.
    Repeat(usize, u64, bool, Option<Named>),
    /// Releases the first key of an acquire, counted back from the newest: with this delay in ms,
    /// perhaps with another API key, and with this name.
    ReleaseRecent(usize, u64, Option<u64>, Option<Named>),
    /// Force-closes the session at this position in the listing, with an API key or as the operator.
    CloseSession(usize, Option<u64>),
    /// Abandons an acquire, counted back from the newest.
    Abandon(usize),
    /// Resumes an acquire, counted back from the newest. With the time that it waited, in ms, and
    /// the attempts that were charged.
    Resume(usize, u64, u32),
    Reattach(usize),
    DetachNode {
        server: usize,
        back: u64,
    },
    Expire,
    AddConfigured(u8, usize),
    CreateLicence(u8, Option<u64>, bool, Option<u64>),
    Revoke(u64),
    /// The licence, its new limit, and its new date, counted from 100 s ago.
    Update(u64, Option<Option<u64>>, Option<Option<u64>>),
    CreateKey(u8, u8),
    /// The licence, the key, its prefix, whether it may acquire, and its date.
    CreateLimitedKey(u8, u8, Option<usize>, bool, Option<u64>),
    DeleteKey(u8, u8),
    DeleteKeyById(u64, u64),
    Member(u64),
    Found,
    Join(u64, u64),
    Reserve(u64),
    /// The names of the initial members, the first token, and the hold-off in ms.
    Initialize([Option<u64>; 3], u64, u64),
    EndHoldOff,
    Admit(u64, Role),
    /// The name and the disk.
    JoinAs(u64, u64),
    /// The node and the name.
    Name(u64, u64),
    /// The API key, the session, a TTL to open it, or else whether to keep it alive.
    Session(u64, u64, Option<u64>, bool),
    /// An idempotent request that opens a session: the API key, the TTL and the request's name.
    OpenOnce(u64, u64, Option<Named>),
    Change(u64, Role, Option<u64>),
    Remove(u64),
    ClusterVersion(u8),
    /// The group of a login, and its expiry in hours.
    LogOut(u8, u8),
    /// Sets the clocks and the date back by this many ms.
    RewindDate(u64),
    /// The beginning of a change, or the outcome of an event.
    Audit(Option<u64>),
    /// The key, its identity, the token's age, and the caller: an API key or the operator.
    ForceRelease(usize, usize, u64, Option<u64>),
    /// The acquire whose key is used (counted back from the newest), the new limit, and the caller.
    SetLimit(usize, u32, Option<u64>),
    /// The key, its identity, the waiter's uuid, and the caller.
    Evict(usize, usize, usize, Option<u64>),
}

/// An acquire with explicit options. [`What::Acquire`] derives its options from its lease.
#[derive(Debug, Clone)]
pub(crate) struct Take {
    pub(crate) caller: u64,
    /// The first of `key_count` consecutive keys.
    pub(crate) key: usize,
    pub(crate) key_count: usize,
    pub(crate) holder: usize,
    pub(crate) mode: LockMode,
    pub(crate) lease_ms: u64,
    pub(crate) session: Option<u64>,
    pub(crate) window_ms: u64,
    pub(crate) named: Option<Named>,
}

/// The name that identifies retries of a request.
#[derive(Debug, Clone)]
pub(crate) enum Named {
    Key(usize),
    Numbered(Numbered),
}

/// An operation that its client numbers.
#[derive(Debug, Clone)]
pub(crate) struct Numbered {
    pub(crate) client: u8,
    /// Counted back from the client's newest operation; `None` for a new one.
    pub(crate) back: Option<u64>,
    /// Number of earlier operations that are not settled.
    pub(crate) open: u64,
    /// A settled range above the open operations: its offset from the first, and its length.
    pub(crate) range: Option<(u64, u64)>,
    /// Time since the request reached a node, if its client may be unknown.
    pub(crate) opened_ms_ago: Option<u64>,
    pub(crate) closes: bool,
}

fn named() -> impl Strategy<Value = Option<Named>> {
    let numbered = (
        0..3_u8,
        proptest::option::weighted(0.4, 0..4_u64),
        0..6_u64,
        proptest::option::weighted(0.3, (0..4_u64, 0..3_u64)),
        proptest::option::weighted(0.7, prop_oneof![6 => Just(0), 1 => 1..20_000_u64]),
        proptest::bool::weighted(0.05),
    )
        .prop_map(|(client, back, open, range, opened_ms_ago, closes)| {
            Named::Numbered(Numbered {
                client,
                back,
                open,
                range,
                opened_ms_ago,
                closes,
            })
        });
    let named = prop_oneof![(0..5_usize).prop_map(Named::Key), numbered];
    proptest::option::weighted(0.5, named)
}

fn role() -> impl Strategy<Value = Role> {
    prop_oneof![Just(Role::Voter), Just(Role::Learner), Just(Role::Leaving)]
}

/// An update of an optional field: unchanged, removed, or a new value.
#[allow(clippy::option_option, reason = "unchanged, removed, or a value")]
fn changed(values: Range<u64>) -> impl Strategy<Value = Option<Option<u64>>> {
    proptest::option::of(proptest::option::weighted(0.7, values))
}

/// A step that refers to a recent acquire or to an open session.
fn follow_up() -> impl Strategy<Value = What> {
    let window = prop_oneof![1 => Just(0), 5 => 1..20_000_u64, 1 => Just(600_000)];
    let after = prop_oneof![1 => Just(0), 4 => 1..3_000_u64, 1 => Just(u64::MAX)];
    let by = || option::weighted(0.3, 6..10_u64);
    // The next operation of one client, which settles all but the last few.
    let renewal = |(back, open)| {
        let numbered = Numbered {
            client: 0,
            back: None,
            open,
            range: None,
            opened_ms_ago: Some(0),
            closes: false,
        };
        What::Repeat(back, 10_000, false, Some(Named::Numbered(numbered)))
    };
    prop_oneof![
        5 => (0..3_usize, 0..5_u64).prop_map(renewal),
        5 => (0..6_usize, window, prop::bool::weighted(0.15), named())
            .prop_map(|(back, window_ms, shares, named)| What::Repeat(back, window_ms, shares, named)),
        3 => (0..6_usize, after, by(), named())
            .prop_map(|(back, after_ms, by, named)| What::ReleaseRecent(back, after_ms, by, named)),
        1 => (0..3_usize, by()).prop_map(|(at, by)| What::CloseSession(at, by)),
    ]
}

fn what() -> impl Strategy<Value = What> {
    let caller = || prop_oneof![8 => 1..=2_u64, 3 => 3..=5_u64, 3 => 6..=9_u64, 1 => 10..=12_u64];
    let window = prop_oneof![2 => Just(0), 5 => 1..3_000_u64, 1 => 3_000..20_000_u64];
    let acquire = (
        caller(),
        0..3_usize,
        0..5_usize,
        prop_oneof![1..4_000_u64, Just(86_400_000), Just(60_000)],
        prop_oneof![0..5_u32, Just(1000)],
        window,
        named(),
    )
        .prop_map(
            |(caller, key, holder, lease_ms, retry_attempts, window_ms, named)| What::Acquire {
                caller,
                key,
                holder,
                lease_ms,
                retry_attempts,
                window_ms,
                named,
            },
        );
    let by = prop_oneof![1..5_000_u64, Just(86_400_000), Just(86_399_000)];
    let extend = (caller(), 0..3_usize, 0..5_usize, by, named()).prop_map(
        |(caller, key, holder, by_ms, named)| What::Extend {
            caller,
            key,
            holder,
            by_ms,
            named,
        },
    );
    let release =
        (caller(), 0..3_usize, 0..5_usize, named()).prop_map(|(caller, key, holder, named)| {
            What::Release {
                caller,
                key,
                holder,
                named,
            }
        });
    let date = proptest::option::weighted(0.4, 1..200_000_u64);
    prop_oneof![
        30 => acquire,
        15 => follow_up(),
        9 => extend,
        14 => release,
        4 => (0..12_usize).prop_map(What::Abandon),
        4 => (0..12_usize).prop_map(What::Reattach),
        5 => (0..8_usize, 0..20_000_u64, 0..8_u32)
            .prop_map(|(back, waited_ms, attempts)| What::Resume(back, waited_ms, attempts)),
        3 => (0..3_usize, 0..2_u64).prop_map(|(server, back)| What::DetachNode { server, back }),
        5 => Just(What::Expire),
        1 => (0..6_u8, 0..2_usize).prop_map(|(hash, identity)| What::AddConfigured(hash, identity)),
        1 => (0..3_u8, proptest::option::of(0..12_u64), any::<bool>(), date)
            .prop_map(|(key, limit, month, date)| What::CreateLicence(key, limit, month, date)),
        1 => (0..6_u64).prop_map(What::Revoke),
        1 => (0..7_u64, changed(0..12), changed(0..300_000))
            .prop_map(|(licence, limit, date)| What::Update(licence, limit, date)),
        2 => (0..4_u8, 6..14_u8).prop_map(|(licence, key)| What::CreateKey(licence, key)),
        1 => (0..4_u8, 6..14_u8, option::of(0..4_usize), prop::bool::weighted(0.8), option::of(0..200_000_u64))
            .prop_map(|(licence, key, prefix, acquires, date)| {
                What::CreateLimitedKey(licence, key, prefix, acquires, date)
            }),
        1 => (0..3_u8, 6..14_u8).prop_map(|(licence, key)| What::DeleteKey(licence, key)),
        1 => (0..6_u64, 0..10_u64).prop_map(|(licence, key)| What::DeleteKeyById(licence, key)),
        1 => (1..4_u64).prop_map(What::Member),
        1 => Just(What::Found),
        1 => members::step(),
        1 => (1..9_u64, 0..3_u64).prop_map(|(disk, token)| What::Join(disk, token)),
        1 => (0..3_u64).prop_map(What::Reserve),
        5 => (caller(), 0..2_u64, option::weighted(0.7, 1..60_000_u64), prop::bool::weighted(0.8))
            .prop_map(|(caller, id, ttl_ms, goes_on)| What::Session(caller, id, ttl_ms, goes_on)),
        1 => (1..3_u64, 0..4_u64, named()).prop_map(|(caller, id, named)| What::OpenOnce(caller, id, named)),
        2 => (1..9_u64, role(), option::of(1..9_u64)).prop_map(|(node, role, old)| What::Change(node, role, old)),
        1 => (1..9_u64).prop_map(What::Remove),
        1 => (1..4_u8).prop_map(What::ClusterVersion),
        1 => (0..3_u8, 0..3_u8).prop_map(|(group, hours)| What::LogOut(group, hours)),
        2 => prop_oneof![0..500_000_u64, 0..6_000_000_000_u64].prop_map(What::RewindDate),
        1 => option::of(0..6_u64).prop_map(What::Audit),
        4 => (0..3_usize, 0..2_usize, 1..6_u64, option::weighted(0.3, 5..10_u64))
            .prop_map(|(key, identity, back, by)| What::ForceRelease(key, identity, back, by)),
        5 => (0..12_usize, prop_oneof![1 => 0..2_u32, 3 => 2..7_u32], option::weighted(0.3, 5..10_u64))
            .prop_map(|(back, limit, by)| What::SetLimit(back, limit, by)),
        2 => (0..3_usize, 0..2_usize, 0..5_usize, option::weighted(0.3, 5..10_u64))
            .prop_map(|(key, identity, uuid, by)| What::Evict(key, identity, uuid, by)),
    ]
}

pub(crate) fn planned() -> impl Strategy<Value = Planned> {
    let after =
        prop_oneof![4 => Just(0), 4 => 1..200_u64, 3 => 200..3_500_u64, 1 => 3_500..70_000_u64];
    // A jump expires most licences, and with them the rest of the history.
    let wall = prop_oneof![200 => 0..1_000_u64, 1 => 1..2_000_000_000_u64];
    let how = prop_oneof![
        20 => (0..40_u64).prop_map(How::New),
        3 => (1..8_usize).prop_map(How::Again),
        1 => Just(How::Reboot),
        1 => Just(How::ForeignStamp),
        1 => Just(How::Nameless),
    ];
    (after, wall, 0..3_usize, how, what()).prop_map(
        |(after_ms, wall_after_ms, server, how, what)| Planned {
            after_ms,
            wall_after_ms,
            server,
            how,
            what,
        },
    )
}

impl Planned {
    /// A new operation of the first server, at the time of the previous step.
    pub(crate) fn at_once(what: What) -> Self {
        Self {
            after_ms: 0,
            wall_after_ms: 0,
            server: 0,
            how: How::New(40),
            what,
        }
    }
}

/// Adds the API keys, and raises the cluster version if `upgrade` gives a step and a version.
///
/// Keys 1, 2 and 6 are the operator's, for three identities. Keys 3 to 5 belong to three licences,
/// two of which have a limit. The upgrade adds three keys with the `force` permission for the first
/// identity, two of them with a prefix.
pub(crate) fn history(mut plans: Vec<Planned>, upgrade: Option<(usize, u8)>) -> Vec<Planned> {
    if let Some((at, cluster_version)) = upgrade {
        // A member of an older release would prevent the upgrade.
        for plan in &mut plans[..at] {
            if matches!(
                plan.what,
                What::Member(_) | What::Found | What::Join(..) | What::Initialize(..)
            ) {
                plan.what = What::Expire;
            }
        }
        let upgrade = [
            What::ClusterVersion(cluster_version),
            What::CreateLimitedKey(0, 21, Some(0), true, None),
            What::CreateLimitedKey(0, 22, Some(3), true, None),
            What::CreateLimitedKey(0, 23, None, true, None),
        ];
        plans.splice(at..at, upgrade.map(Planned::at_once));
    }
    let beginning = [
        What::AddConfigured(1, 0),
        What::AddConfigured(2, 1),
        What::CreateLicence(0, None, true, None),
        What::CreateLicence(1, Some(9), false, None),
        What::CreateLicence(2, Some(5), true, Some(400_000)),
        What::CreateKey(0, 3),
        What::CreateKey(1, 4),
        What::CreateKey(2, 5),
        What::AddConfigured(20, 2),
    ];
    plans.splice(0..0, beginning.map(Planned::at_once));
    plans
}
