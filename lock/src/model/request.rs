//! Identification of retries, by an `Idempotency-Key` or by a client's sequence number.

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::client_operation::ClientOperation;
use crate::collections::{HashKey, ShardKey};
use crate::ids::ClientId;
use crate::names::{IdempotencyKey, Key, TenantId};

/// The id and the fingerprint by which retries of a request are deduplicated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Idempotency {
    /// The id that the client gave this operation: an idempotency key or a sequence number.
    pub name: RequestName,
    /// A digest of the request. A request that reuses `name` with a different digest is refused.
    pub fingerprint: [u8; 16],
}

/// The id that a client gives an operation, so that retries can be recognised.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RequestName {
    /// An `Idempotency-Key`.
    Key(IdempotencyKey),
    /// A client id and a sequence number.
    Client(ClientOperation),
}

impl From<IdempotencyKey> for RequestName {
    fn from(key: IdempotencyKey) -> Self {
        Self::Key(key)
    }
}

/// The first 128 bits of the SHA-256 of an `Idempotency-Key`. The digest is stored instead of the
/// key's text, so that records have a fixed size.
///
/// The hash needs no secret. Records are scoped by tenant, so a collision affects only the
/// tenant that caused it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KeyDigest(pub [u8; 16]);

impl KeyDigest {
    /// Returns the digest of an idempotency key. `prefix` is the lock key prefix to which the
    /// caller's API key is restricted, if any. The prefix is part of the digest, so that a
    /// restricted API key can neither block nor replay requests that were sent with another prefix
    /// or none.
    pub fn of(key: &IdempotencyKey, prefix: Option<&Key>) -> Self {
        let mut hash = Sha256::new();
        if let Some(prefix) = prefix {
            // Neither text can contain a newline.
            hash.update(prefix.as_str());
            hash.update("\n");
        }
        hash.update(key.as_str());
        let mut digest = [0; 16];
        digest.copy_from_slice(&hash.finalize()[..16]);
        Self(digest)
    }
}

/// The deduplication key of a request. Each tenant has its own key space.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum RequestId {
    Digest(KeyDigest),
    Client(ClientId, Sequence),
}

/// A client's sequence number, which is below 2^53. Stored in 7 bytes to keep [`RequestId`] small,
/// because every lease stores a [`RequestId`] inline.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "u64", into = "u64")]
pub(crate) struct Sequence([u8; 7]);

impl From<u64> for Sequence {
    fn from(number: u64) -> Self {
        let [low @ .., _] = number.to_le_bytes();
        Self(low)
    }
}

impl From<Sequence> for u64 {
    fn from(Sequence(low): Sequence) -> Self {
        let mut bytes = [0; 8];
        bytes[..7].copy_from_slice(&low);
        Self::from_le_bytes(bytes)
    }
}

impl std::fmt::Debug for Sequence {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        u64::from(*self).fmt(f)
    }
}

/// An HTTP operation that takes an `Idempotency-Key`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum OperationKind {
    /// A request to acquire a lock (`POST /lock/acquire`).
    Acquire,
    /// A request to extend a lease (`POST /lock/extend`).
    Extend,
    /// A request to release a lock (`POST /lock/release`).
    Release,
    /// A request to open a session (`POST /v1/sessions`).
    OpenSession,
}

/// The digest of an idempotency key, scoped by tenant and operation.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct IdempotencyId {
    /// The digest of the idempotency key. Declared first because fields are compared in order, and
    /// this field usually differs.
    pub digest: KeyDigest,
    /// The tenant that owns the API key.
    pub tenant: TenantId,
    /// The operation that the key was sent with.
    pub operation: OperationKind,
}

impl ShardKey for IdempotencyId {
    fn shard_hash(&self, key: HashKey) -> u64 {
        // The digest is hashed again: a client can search for digests that begin alike. The
        // operation kind is not hashed: it has only four values, so few ids collide.
        key.hash([self.tenant.as_str().as_bytes(), &self.digest.0])
    }
}

/// A client id, scoped by tenant.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ClientKey {
    /// The client id. Declared first because fields are compared in order, and this field usually
    /// differs.
    pub client: ClientId,
    /// The tenant that owns the API key.
    pub tenant: TenantId,
}

impl ShardKey for ClientKey {
    fn shard_hash(&self, key: HashKey) -> u64 {
        key.hash([self.tenant.as_str().as_bytes(), &self.client.0])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_digest_is_the_first_half_of_sha_256() {
        // FIPS 180-2, appendix B.1.
        let digest = KeyDigest::of(&IdempotencyKey::new("abc").unwrap(), None);
        let expected = 0xba78_16bf_8f01_cfea_4141_40de_5dae_2223_u128;
        assert_eq!(digest.0, expected.to_be_bytes());
    }

    #[test]
    fn a_digest_is_kept_in_place() {
        assert_eq!(size_of::<IdempotencyId>(), 32);
        // Each held lock has capacity for one. A numbered operation needs as much.
        assert_eq!(size_of::<RequestId>(), 24);
    }
}
