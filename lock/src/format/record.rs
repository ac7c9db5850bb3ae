//! The records that checkpoints and snapshots store.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::audit::AuditEvent;
use crate::cluster_version::{CLUSTER_VERSION_5, CLUSTER_VERSION_6, ClusterVersion};
pub use crate::description::{ClaimId, Description};
pub use crate::freeze::{FreezeKey, FreezeRecord, Sweep};
use crate::ids::{AuditId, KeyHash, KeyId, LicenceId, NodeId, SessionId};
use crate::key_terms::KeyTerms;
pub use crate::licence::{ApiKey, Licence};
pub use crate::lineage::Lineage;
use crate::logout::{LoginGroup, Logouts};
use crate::member::Member;
use crate::names::{Resource, TenantId};
pub use crate::request::{ClientKey, IdempotencyId, KeyDigest, OperationKind};
pub use crate::session::{Session, SessionAdditions};
use crate::state::accounts::revocations::Revocations;
use crate::state::cluster::Settings;
pub use crate::state::dedup::client_record::ClientRecord;
use crate::state::dedup::clients::LogGap;
pub use crate::state::dedup::idempotency::IdempotencyRecord;
pub use crate::state::dedup::node_records::NodeRecord;
pub use crate::state::locks::forced_releases::ForcedRelease;
use crate::state::locks::hold_off::HoldOff;
pub use crate::state::locks::lock::Lock;
pub use crate::state::locks::pinned_limits::PinnedLimit;
pub use crate::state::receipts::{Receipt, ReceiptKey};
pub use crate::state::roster::Roster;
use crate::trust_rule::TrustRule;

/// The key of a stored record. Keys are ordered, so that checkpoints are deterministic.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum RecordKey {
    /// The single [`Meta`] record.
    Meta,
    /// The grants and the wait queue of a resource.
    Lock(Resource),
    /// The deduplication state of a node's unacknowledged operations.
    Node(NodeId),
    /// The stored result of a request with an `Idempotency-Key`.
    Idempotency(IdempotencyId),
    /// An API key, by its hash.
    ApiKey(KeyHash),
    /// A node of the cluster.
    Member(NodeId),
    /// A tenant's licence, with its quota usage.
    Licence(LicenceId),
    /// The deduplication state of a client that uses sequence numbers.
    Client(ClientKey),
    /// The restrictions of an API key.
    KeyTerms(KeyId),
    /// An event of the audit log.
    Audit(AuditId),
    /// The owner label and metadata of a holder or a waiter.
    Description(ClaimId),
    /// A forced release, retained so that it can be reported to the former holder.
    ForcedRelease(ClaimId),
    /// A session.
    Session(SessionId),
    /// A semaphore limit that overrides the limits in requests.
    PinnedLimit(Resource),
    /// The single [`Roster`] record. It is absent while it is empty.
    Roster,
    /// The single [`Lineage`] record. It is absent if it is empty.
    Lineage,
    /// The ended console logins of a tenant, or of the operators.
    Logouts(LoginGroup),
    /// The trust rule of an API key.
    TrustRule(KeyId),
    /// A freeze, or the tombstone of one that has ended.
    Freeze(FreezeKey),
    /// A receipt of a conditional action.
    Receipt(ReceiptKey),
    /// The cursor of the work that a tenant's freezes have caused.
    Sweep(TenantId),
}

impl RecordKey {
    /// Returns the lowest cluster version that can store this key.
    pub fn cluster_version(&self) -> ClusterVersion {
        match self {
            Self::Meta
            | Self::Lock(_)
            | Self::Node(_)
            | Self::Idempotency(_)
            | Self::ApiKey(_)
            | Self::Member(_)
            | Self::Licence(_)
            | Self::Client(_)
            | Self::KeyTerms(_)
            | Self::Audit(_)
            | Self::Description(_)
            | Self::ForcedRelease(_)
            | Self::Session(_)
            | Self::PinnedLimit(_)
            | Self::Roster
            | Self::Lineage
            | Self::Logouts(_)
            | Self::TrustRule(_)
            | Self::Freeze(_)
            | Self::Receipt(_)
            | Self::Sweep(_) => CLUSTER_VERSION_5,
        }
    }
}

/// One stored record of the table. Variant indexes are on disk, so only append variants.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "see the matching `RecordKey` variant")]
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
    Session(Session),
    PinnedLimit(PinnedLimit),
    Roster(Roster),
    Lineage(Lineage),
    Logouts(Logouts),
    TrustRule(Arc<TrustRule>),
    Freeze(FreezeRecord),
    Receipt(Receipt),
    Sweep(Sweep),
    /// A session with state of cluster version 6. Its key is [`RecordKey::Session`].
    SessionWith(Session, SessionAdditions),
}

impl From<Session> for Record {
    fn from(mut session: Session) -> Self {
        let additions = std::mem::take(&mut session.additions);
        if additions == SessionAdditions::default() {
            Self::Session(session)
        } else {
            Self::SessionWith(session, additions)
        }
    }
}

impl Record {
    /// Returns the lowest cluster version that can store this record.
    pub fn cluster_version(&self) -> ClusterVersion {
        match self {
            Self::Lock(lock) => lock.cluster_version(),
            Self::SessionWith(..) => CLUSTER_VERSION_6,
            // The outcomes in other records can be as new as the table. This record is read first, so
            // an older binary reports the version, and does not take them for damage.
            Self::Meta(meta) => meta.cluster.cluster_version.max(CLUSTER_VERSION_5),
            Self::Node(_)
            | Self::Idempotency(_)
            | Self::ApiKey(_)
            | Self::Member(_)
            | Self::Licence(_)
            | Self::Client(_)
            | Self::KeyTerms(_)
            | Self::Audit(_)
            | Self::Description(_)
            | Self::ForcedRelease(_)
            | Self::Session(_)
            | Self::PinnedLimit(_)
            | Self::Roster(_)
            | Self::Lineage(_)
            | Self::Logouts(_)
            | Self::TrustRule(_)
            | Self::Freeze(_)
            | Self::Receipt(_)
            | Self::Sweep(_) => CLUSTER_VERSION_5,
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
    pub(crate) next_record: u64,
    pub(crate) next_client: u64,
    pub(crate) log_gap: LogGap,
    pub(crate) next_key: u64,
    /// The next licence id. Licences are never deleted, so all lower ids exist.
    pub(crate) next_licence: u64,
    pub(crate) cluster: Settings,
    pub(crate) revocations: Revocations,
    pub(crate) hold_off: HoldOff,
}
