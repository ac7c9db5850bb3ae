//! Encoded records of the lock table. Checkpoints and snapshots use the same encoding, so their
//! digests are comparable.

use evermind_lock::cluster_version::CLUSTER_VERSION_5;
use evermind_lock::record::{Record, RecordKey};
use serde::Serialize;
use twox_hash::XxHash3_128;

use crate::codec::{self, CodecError, Unsupported};

/// The encoding of [`RecordKey::Meta`]. That record is stored with the table's cluster version, so
/// it shows whether this binary can read the whole table.
pub(super) const META_RECORD_KEY: &[u8] = &[CLUSTER_VERSION_5, 0];

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RawRecord {
    pub(super) key: Vec<u8>,
    pub(super) value: Vec<u8>,
}

impl RawRecord {
    pub(super) fn new(key: &RecordKey, record: &Record) -> Self {
        Self {
            key: encode_key(key),
            value: encode_record(record),
        }
    }
}

pub(super) fn encode_key(key: &RecordKey) -> Vec<u8> {
    encode_at(key.cluster_version(), key)
}

pub(super) fn encode_record(record: &Record) -> Vec<u8> {
    let mut bytes = encode_at(record.cluster_version(), record);
    if matches!(record, Record::Meta(_)) {
        bytes[0] = table_version(&bytes).expect("a meta record contains the cluster version");
    }
    bytes
}

/// Checks that this binary can read the table whose encoded meta record is `meta`. Leaves the
/// detection of damage to [`decode`].
pub(super) fn check_supported(meta: &[u8]) -> Result<(), Unsupported> {
    meta.first().copied().map_or(Ok(()), codec::check_version)
}

/// Reads the cluster version from an encoded meta record without decoding the whole record. The
/// positions never change: the version byte, the record tag, ten integers and the cluster version.
fn table_version(meta: &[u8]) -> Option<u8> {
    type Start = (u8, u32, [u64; 10], u8);
    let decoded = bincode::decode_from_slice::<Start, _>(meta, bincode::config::standard());
    let ((.., cluster_version), _) = decoded.ok()?;
    Some(cluster_version)
}

fn encode_at(cluster_version: u8, value: &impl Serialize) -> Vec<u8> {
    let mut out = Vec::with_capacity(64);
    codec::encode_at(cluster_version, value, &mut out);
    out
}

pub(super) fn decode(key: &[u8], value: &[u8]) -> Result<(RecordKey, Record), CodecError> {
    Ok((codec::decode(key)?, codec::decode(value)?))
}

/// An incremental digest of a set of records: the sum of their hashes. It detects damage and bugs,
/// not forgery.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Digest(u128);

impl Digest {
    pub(super) fn sum(self) -> u128 {
        self.0
    }

    pub(super) fn add(&mut self, key: &[u8], value: &[u8]) {
        self.0 = self.0.wrapping_add(hash(key, value));
    }

    pub(super) fn subtract(&mut self, key: &[u8], value: &[u8]) {
        self.0 = self.0.wrapping_sub(hash(key, value));
    }
}

/// Hashes a record. The hash of the key is the seed for hashing the value, so that moving bytes
/// between key and value changes the result.
fn hash(key: &[u8], value: &[u8]) -> u128 {
    let key = XxHash3_128::oneshot(key);
    #[expect(clippy::cast_possible_truncation, reason = "XORs both 64-bit halves")]
    let seed = (key as u64) ^ ((key >> 64) as u64);
    XxHash3_128::oneshot_with_seed(seed, value)
}
