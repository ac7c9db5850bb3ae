//! The table as records: what a checkpoint writes and a snapshot sends.

use serde::{Deserialize, Serialize};

use crate::audit::AuditEvent;
pub use crate::description::{ClaimId, Description};
use crate::ids::{AuditId, KeyHash, KeyId, LicenceId, NodeId, SessionId};
use crate::key_terms::KeyTerms;
use crate::level::{DIGEST_LEVEL, LEVEL_MIN};
pub use crate::licence::{ApiKey, Licence};
use crate::member::Member;
use crate::names::Resource;
use crate::request::KeptId;
pub use crate::request::{ClientKey, DigestId, IdempotencyId, KeyDigest, OperationKind};
pub use crate::session::Session;
use crate::state::accounts::revocations::Revocations;
use crate::state::cluster::Settings;
pub use crate::state::dedup::client_record::ClientRecord;
use crate::state::dedup::clients::LogGap;
pub use crate::state::dedup::idempotency::IdempotencyRecord;
pub use crate::state::dedup::node_records::NodeRecord;
pub use crate::state::locks::forced_releases::ForcedRelease;
use crate::state::locks::hold_off::HoldOff;
pub use crate::state::locks::lock::{Lock, TermedLock};
pub use crate::state::locks::pinned_limits::PinnedLimit;

/// The key of a record. Ordered, so that the records of a checkpoint have one order.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum RecordKey {
    /// Of the only [`Meta`] record.
    Meta,
    /// The grants and the wait queue of a resource.
    Lock(Resource),
    /// The open operations of a node.
    Node(NodeId),
    /// An operation with an idempotency key.
    Idempotency(IdempotencyId),
    /// An API key, by its hash.
    ApiKey(KeyHash),
    /// A node of the cluster.
    Member(NodeId),
    /// A licence, with its usage.
    Licence(LicenceId),
    /// A client that numbers its operations.
    Client(ClientKey),
    /// The terms of an API key.
    KeyTerms(KeyId),
    /// An event of the audit log.
    Audit(AuditId),
    /// What a holder or a waiter says about itself.
    Description(ClaimId),
    /// A forced release, for the responses to the former holder.
    ForcedRelease(ClaimId),
    /// An id that a join token has reserved.
    ReservedNode(NodeId),
    /// A session.
    Session(SessionId),
    /// The limit of a semaphore that counts in place of those that requests name.
    PinnedLimit(Resource),
    /// An operation with an idempotency key, by the digest of the key. Has a [`Record::Idempotency`].
    IdempotencyDigest(DigestId),
}

impl RecordKey {
    /// The level that it is stored with: 2 if it has a [`KeyDigest`]. See [`crate::level`].
    pub fn level(&self) -> u8 {
        match self {
            Self::IdempotencyDigest(_) => DIGEST_LEVEL,
            _ => LEVEL_MIN,
        }
    }
}

impl From<KeptId> for RecordKey {
    fn from(id: KeptId) -> Self {
        match id {
            KeptId::Text(id) => Self::Idempotency(id),
            KeptId::Digest(id) => Self::IdempotencyDigest(id),
        }
    }
}

/// One record. Each encodes to less than 16 MiB.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "each is the record of the key with its name")]
pub enum Record {
    Meta(Meta),
    Lock(Lock),
    Node(NodeRecord),
    Idempotency(IdempotencyRecord),
    ApiKey(ApiKey),
    Member(Member),
    Licence(Licence),
    Client(ClientRecord),
    KeyTerms(KeyTerms),
    Audit(AuditEvent),
    Description(Description),
    ForcedRelease(ForcedRelease),
    ReservedNode(u64),
    /// A [`Record::Lock`] whose holders or waiters have terms.
    TermedLock(Box<TermedLock>),
    Session(Session),
    PinnedLimit(PinnedLimit),
}

impl Record {
    /// The level that it is stored with: 2 if it has, or may have, a [`KeyDigest`]. See [`crate::level`].
    pub fn level(&self) -> u8 {
        match self {
            Self::Lock(lock) if lock.lists_digest() => DIGEST_LEVEL,
            Self::TermedLock(_) => DIGEST_LEVEL,
            _ => LEVEL_MIN,
        }
    }
}

/// Cluster time, counters, and settings of the whole table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Meta {
    pub(crate) now_ms: u64,
    pub(crate) wall_ms: u64,
    pub(crate) next_token: u64,
    pub(crate) next_ticket: u64,
    /// The sequence of the next idempotency record.
    pub(crate) next_record: u64,
    /// The number of the next client's record.
    pub(crate) next_client: u64,
    pub(crate) log_gap: LogGap,
    pub(crate) next_key: u64,
    /// Licences are never dropped, so every lower number has one.
    pub(crate) next_licence: u64,
    pub(crate) cluster: Settings,
    pub(crate) revocations: Revocations,
    pub(crate) hold_off: HoldOff,
}
