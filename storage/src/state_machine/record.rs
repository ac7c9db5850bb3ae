//! Encoded records of the lock table. Checkpoints and snapshots use the same encoding, so their
//! digests are comparable.

use evermind_lock::record::{Record, RecordKey};
use serde::Serialize;
use twox_hash::XxHash3_128;

use crate::codec::{self, CodecError};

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
    encode_at(key.level(), key)
}

pub(super) fn encode_record(record: &Record) -> Vec<u8> {
    encode_at(record.level(), record)
}

fn encode_at(level: u8, value: &impl Serialize) -> Vec<u8> {
    let mut out = Vec::with_capacity(64);
    codec::encode_at(level, value, &mut out);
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
