//! The ids of nodes, operations, licences, API keys, clients and sessions.

use std::cmp::Ordering;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::collections::{HashKey, ShardKey};

/// A node of the cluster. Never reused once the node was wiped or removed.
pub type NodeId = u64;

/// One operation of one incarnation of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct OpId {
    /// The node that serves the HTTP request.
    pub node: NodeId,
    /// The start count of the node's data directory.
    pub incarnation: u64,
    /// Counts up from 1 within an incarnation.
    pub sequence: u64,
}

/// The public number of an API key: for commands, lists and logs. Not a secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct KeyId(pub u64);

/// The public number of a licence: for commands, lists and logs. Not a secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LicenceId(pub u64);

/// The number of an event in the audit log. Counts up from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct AuditId(pub u64);

/// The id of a client that numbers its operations: 128 random bits that it generates.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ClientId(pub [u8; 16]);

/// The order of the bytes, without a call to `memcmp`: each operation compares dozens.
impl Ord for ClientId {
    fn cmp(&self, other: &Self) -> Ordering {
        u128::from_be_bytes(self.0).cmp(&u128::from_be_bytes(other.0))
    }
}

impl PartialOrd for ClientId {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for ClientId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

/// A session id: 128 random bits. It is a secret, as it authorises use of the session.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SessionId(pub [u8; 16]);

impl fmt::Debug for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SessionId(..)")
    }
}

impl ShardKey for SessionId {
    fn shard_hash(&self, key: HashKey) -> u64 {
        key.hash([&self.0, &[]])
    }
}

/// The SHA-256 of an API key or a licence key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct KeyHash(pub [u8; 32]);

impl fmt::Debug for KeyHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeyHash(..)")
    }
}

impl ShardKey for KeyHash {
    fn shard_hash(&self, key: HashKey) -> u64 {
        key.hash([&self.0, &[]])
    }
}

/// Numbers that count up are spread without a hash.
impl ShardKey for LicenceId {
    fn shard_hash(&self, _: HashKey) -> u64 {
        self.0
    }
}

impl ShardKey for AuditId {
    fn shard_hash(&self, _: HashKey) -> u64 {
        self.0
    }
}

impl ShardKey for KeyId {
    fn shard_hash(&self, _: HashKey) -> u64 {
        self.0
    }
}
