//! The largest state that the limits of the newest cluster version allow fits a snapshot.
//!
//! Records are written as tuples in their stored layout, with the longest texts and the largest
//! numbers. Each must decode as a record, so a changed layout fails here.

#[allow(clippy::wildcard_imports, reason = "this test uses nearly every limit")]
use evermind_lock::limits::*;
use evermind_lock::names::Reason;
use evermind_lock::outcome::Refusal;
use evermind_lock::record::{Record, RecordKey};
use evermind_storage::codec::{self, VALUE_BYTES_MAX};
use evermind_storage::state_machine::SNAPSHOT_BYTES_MAX;
use serde::Serialize;

const N: u64 = u64::MAX;
const ID: [u8; 16] = [0xff; 16];
const HASH: [u8; 32] = [0xff; 32];
/// The lengths of a record's key and value. Frames add 9 bytes to every 256 KiB.
const FRAMING_BYTES: usize = 8;
/// A node proposes a batch of keep-alives every 25 ms, and gives up on a command after 10 s.
const OPEN_KEEP_ALIVE_BATCHES: usize = 400;

/// Returns the bytes that a record takes in a snapshot.
fn record(key: impl Serialize, value: impl Serialize) -> usize {
    let (key, value) = (codec::encode(&key), codec::encode(&value));
    codec::decode::<RecordKey>(&key).unwrap();
    codec::decode::<Record>(&value).unwrap();
    FRAMING_BYTES + key.len() + value.len()
}

fn bytes(part: impl Serialize) -> usize {
    codec::encode(&part).len() - 1
}

fn text(len: usize) -> String {
    "x".repeat(len)
}

fn resource(key_bytes: usize) -> (String, String) {
    (text(TENANT_BYTES_MAX), text(key_bytes))
}

fn description(owner_bytes: usize, metadata_bytes: Option<usize>) -> impl Serialize {
    let metadata = metadata_bytes.map(|len| format!("{{{}}}", text(len - 2)));
    (Some(text(owner_bytes)), metadata)
}

/// The names of a wait: each a client id and a sequence number.
fn names() -> Vec<(u8, [u8; 16], u64)> {
    vec![(1, ID, CLIENT_SEQUENCE_MAX); IDEMPOTENCY_KEYS_PER_WAITER_MAX]
}

fn options() -> impl Serialize {
    let permits = (2_u8, PERMITS_MAX, PERMITS_MAX);
    // The number of options, and then each with its tag.
    (4_u8, (0_u8, permits), (1_u8, N), (2_u8, N), (3_u8, ID))
}

/// Returns the most that a pool of `capacity` counted bytes can take in a snapshot. `shapes` has
/// the stored and the counted bytes of its extreme records.
fn pool(capacity: usize, shapes: impl IntoIterator<Item = (usize, usize)>) -> usize {
    let all = shapes.into_iter();
    let all = all.map(|(stored, counted)| stored * capacity.div_ceil(counted));
    all.max().unwrap()
}

/// Every claim has a record of its own. A multi-key claim takes less for each key.
fn locks() -> usize {
    let grant = |holder: &str| {
        let sole = Some((N, N, N, names()));
        let grant = (holder.to_owned(), N, N, sole, true, u16::MAX, u32::MAX);
        (grant, N, N)
    };
    let lock = |key_bytes| (1_u8, resource(key_bytes));
    let (uuid, long) = (
        "0192d3a0-0000-7000-8000-000000000000",
        text(HOLDER_BYTES_MAX),
    );
    let mut shapes = Vec::new();
    for key in [1, KEY_BYTES_MAX] {
        for (holder, counted) in [(uuid, 0), (&long, text_bytes(HOLDER_BYTES_MAX))] {
            let lease = record(lock(key), (1_u8, 1_u8, grant(holder), 0_u8, false));
            shapes.push((lease, LEASE_BYTES + text_bytes(key) + counted));
        }
        let holders = vec![(grant(&long), options())];
        let grants = (2_u8, holders, N, N, Some((N, N)));
        let holding = record(lock(key), (1_u8, grants, 0_u8, false));
        shapes.push((holding, HOLDING_BYTES + text_bytes(key)));
    }
    let requests = vec![(N, N, N, N, N, N, Some(names()[0])); ATTACHMENTS_PER_WAITER_MAX];
    let terms = (N, N, N, N, [u32::MAX; 3], N, true, true);
    let waiter = (&long, terms, &requests, &requests, Some(N), names());
    let queue = vec![(waiter, Some(options()))];
    let waiter = record(lock(KEY_BYTES_MAX), (1_u8, 0_u8, queue, true));
    // The waiters leave that much less to the grants.
    WAITERS_MAX * waiter + pool(CLAIM_BYTES_MAX - WAITERS_MAX * WAITER_BYTES, shapes)
}

/// The largest stored response: a refusal with the reason of a forced release.
fn answered() -> impl Serialize + Clone {
    (ID, 1_u8, 3_u8, forced_refusal())
}

fn forced_refusal() -> impl Serialize + Clone {
    Refusal::ForceReleased(Reason::new(&text(REASON_BYTES_MAX)).unwrap())
}

fn idempotency_keys() -> usize {
    let key = (3_u8, ID, text(TENANT_BYTES_MAX), 0_u8);
    IDEMPOTENCY_KEYS_MAX * record(key, (3_u8, answered(), N, Some(N)))
}

fn clients() -> usize {
    let key = (7_u8, ID, text(TENANT_BYTES_MAX));
    let client = |operation: Vec<_>| {
        let settled = (N, vec![(N, N); SETTLED_RANGES_MAX]);
        record(&key, (7_u8, N, N, N, settled, N, operation))
    };
    let (empty, with_one) = (client(vec![]), client(vec![(N, answered())]));
    // The record of a waiting acquire, of either kind, names its lock and holder instead.
    let open = bytes((ID, 0_u8, resource(KEY_BYTES_MAX), text(HOLDER_BYTES_MAX)));
    CLIENTS_MAX * empty
        + CLIENT_OPERATIONS_IN_ALL_MAX * (with_one - empty)
        + WAITERS_MAX * IDEMPOTENCY_KEYS_PER_WAITER_MAX * (open - bytes(answered()))
}

fn nodes() -> usize {
    let refused = (N, N, 4_u8, forced_refusal());
    let one = record((2_u8, N), (2_u8, N, N, N, N, vec![&refused]));
    let kept = vec![Ok::<_, ()>(LEASE_MS_MAX); KEEP_ALIVES_PER_ENTRY_MAX];
    let kept = record((2_u8, N), (2_u8, N, N, N, N, vec![(N, N, 14_u8, kept)]));
    let open = usize::try_from(OPEN_OPERATIONS_MAX).unwrap();
    let node = one + open * bytes(&refused) + OPEN_KEEP_ALIVE_BATCHES * kept;
    assert!(node < VALUE_BYTES_MAX);
    MEMBERS_MAX * node
}

fn descriptions() -> usize {
    let key = (10_u8, resource(1), text(HOLDER_BYTES_MAX));
    let smallest = record(key, (10_u8, description(1, None)));
    pool(
        DESCRIPTION_BYTES_MAX,
        [(smallest, DESCRIPTION_OVERHEAD_BYTES + 2)],
    )
}

fn sessions() -> usize {
    let tenant = text(TENANT_BYTES_MAX);
    let texts = description(OWNER_BYTES_MAX, Some(METADATA_BYTES_MAX));
    let session = (12_u8, tenant, [N; 5], [Some(N); 2], texts, true, N);
    let without_texts = record((12_u8, ID), session) - OWNER_BYTES_MAX - METADATA_BYTES_MAX;
    SESSIONS_MAX * without_texts + SESSION_TEXT_BYTES_MAX
}

fn licences() -> usize {
    let names = (text(LICENCE_NAME_BYTES_MAX), text(TENANT_BYTES_MAX));
    let terms = (Some(HASH), Some(N), 1_u8, Some(N), N, Some(N));
    let usage = (N, Some(N), N, vec![(N, N); PAST_PERIODS_MAX]);
    let deleted = vec![(N, HASH); DELETED_KEYS_REMEMBERED];
    LICENCES_MAX * record((6_u8, N), (6_u8, names, terms, usage, deleted))
}

/// Lists the most bytes of each kind of record. Fails to compile if a kind is missing.
macro_rules! kinds {
    ($($kind:pat => $bytes:expr,)*) => {{
        let _ = |key: RecordKey| match key {
            $($kind)|* => {}
        };
        vec![$((stringify!($kind), $bytes)),*]
    }};
}

fn bytes_by_kind() -> Vec<(&'static str, usize)> {
    let long = || resource(KEY_BYTES_MAX);
    kinds! {
        RecordKey::Lock(_) => locks(),
        RecordKey::Client(_) => clients(),
        RecordKey::Node(_) => nodes(),
        RecordKey::Idempotency(_) => idempotency_keys(),
        RecordKey::Description(_) => descriptions(),
        RecordKey::Session(_) => sessions(),
        RecordKey::Licence(_) => licences(),
        RecordKey::ApiKey(_) => API_KEYS_MAX * record((4_u8, HASH), (4_u8, N, N, N, Some(N))),
        RecordKey::KeyTerms(_) => {
            let (name, prefix) = (text(KEY_NAME_BYTES_MAX), text(KEY_BYTES_MAX));
            API_KEYS_MAX * record((8_u8, N), (8_u8, Some(name), Some(N), Some(prefix), 7_u8))
        },
        RecordKey::TrustRule(_) => {
            let texts = [(); 3].map(|()| text(TRUST_TEXT_BYTES_MAX));
            let claims = vec![(&texts[0], &texts[0]); CLAIMS_PER_TRUST_RULE_MAX];
            let keys = (0_u8, Some(text(KEY_SOURCE_BYTES_MAX)));
            TRUST_RULES_MAX * record((17_u8, N), (17_u8, &texts, claims, keys))
        },
        RecordKey::Audit(_) => {
            let texts = [(); 5].map(|()| text(AUDIT_TEXT_BYTES_MAX));
            AUDIT_EVENTS_MAX * record((9_u8, N), (9_u8, N, &texts, Some(&texts[0])))
        },
        RecordKey::ForcedRelease(_) => {
            let (owner, reason) = (Some(text(OWNER_BYTES_MAX)), text(REASON_BYTES_MAX));
            let key = (11_u8, long(), text(HOLDER_BYTES_MAX));
            FORCED_RELEASES_MAX * record(key, (11_u8, N, owner, reason, N, Some(ID)))
        },
        RecordKey::PinnedLimit(_) => {
            PINNED_LIMITS_MAX * record((13_u8, long()), (13_u8, PERMITS_MAX, N))
        },
        RecordKey::Freeze(_) => {
            let key = || (18_u8, text(TENANT_BYTES_MAX), text(FREEZE_ID_BYTES_MAX));
            let target = || (1_u8, text(KEY_BYTES_MAX));
            let freeze = (0_u8, Some(text(OWNER_BYTES_MAX)), text(REASON_BYTES_MAX), N, N, N);
            let tombstone = record(key(), (18_u8, target(), (1_u8, N), None::<u64>));
            FREEZES_MAX * (record(key(), (18_u8, target(), freeze, Some(N))) + tombstone)
        },
        RecordKey::Sweep(_) => {
            let sweep = (20_u8, N, N..N, Some(text(KEY_BYTES_MAX)));
            FREEZES_MAX * record((20_u8, text(TENANT_BYTES_MAX)), sweep)
        },
        RecordKey::Receipt(_) => {
            RECEIPTS_MAX * record((19_u8, long(), ID), (19_u8, text(RECEIPT_BYTES_MAX), N))
        },
        RecordKey::Logouts(_) => {
            let logins = vec![(N, [0_u8; 12]); LOGOUTS_PER_GROUP_MAX];
            (LICENCES_MAX + 1) * record((16_u8, [0_u8; 8]), (16_u8, logins))
        },
        RecordKey::Lineage => {
            let ancestors = vec![(u32::MAX, N, true); evermind_lock::lineage::ANCESTORS_MAX];
            record(15_u8, (15_u8, ancestors, false))
        },
        RecordKey::Roster => {
            // A label has at most 63 bytes.
            let name = || "x.".repeat(NODE_NAME_BYTES_MAX / 2) + "x";
            let names = vec![(N, name()); MEMBERS_MAX];
            record(14_u8, (14_u8, names, vec![(name(), 0_u8); MEMBERS_MAX], N))
        },
        // The operator chooses the texts of these two. 1 KiB each is generous.
        RecordKey::Member(_) => {
            let info = ([(); 4].map(|()| text(1_024)), 2_u8);
            let member = (5_u8, N, Some(u128::MAX), info, 0_u8, Some(N));
            MEMBERS_MAX * record((5_u8, N), member)
        },
        RecordKey::Meta => {
            let revocations = vec![(N, N, 0_u8); API_KEYS_MAX];
            let settings = (2_u8, N, Some(text(1_024)));
            record(0_u8, (0_u8, [N; 10], settings, revocations, [N; 4]))
        },
    }
}

#[test]
fn the_largest_state_fits_a_snapshot() {
    let mut all = 0;
    for (kind, bytes) in bytes_by_kind() {
        println!("{:>6} MiB {kind}", bytes >> 20);
        all += bytes as u64;
    }
    let with_frames = all + all / 1_000;
    println!("{:>6} MiB in all", with_frames >> 20);
    assert!(with_frames <= SNAPSHOT_BYTES_MAX);
}
