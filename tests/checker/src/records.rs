//! An independent definition of the lock table's records, as a node stores them.
//!
//! The server's own types are not used: a field that the server fails to write would be missing on
//! both sides. The format has no field names, so only the order and the types of the fields matter.

mod freezes;
mod locks;
mod options;
mod requests;
mod stages;
mod trust_rules;

use std::collections::BTreeMap;

use evermind_lock::audit::AuditEvent;
use evermind_lock::command::{
    Description, JobOutcome, KeyHash, KeyId, LicenceId, NodeId, SessionId,
};
use evermind_lock::key_terms::KeyTerms;
use evermind_lock::licence::Period;
use evermind_lock::member::{Member, Role};
use evermind_lock::names::{LicenceName, LockValue, NodeName, Owner, Reason, TenantId};
use evermind_lock::outcome::RevokeReason;
use evermind_lock::record::RecordKey;
use evermind_lock::table::LockTable;
use evermind_storage::codec;
use serde::Deserialize;

pub use self::freezes::{FreezeRecord, FreezeState, FreezeTerms, SweepRecord};
pub use self::locks::{
    GrantRecord, GrantsRecord, HeldRecord, HoldersRecord, LockRecord, OriginRecord, WaiterRecord,
    WaitingRequest,
};
pub use self::options::OptionsRecord;
pub use self::requests::{
    ClientRecord, IdempotencyRecord, KeptAnswer, KeptRequest, KeptState, NodeRecord, RequestName,
};
pub use self::stages::{PendingRecord, StageRecord};
pub use self::trust_rules::{KeySourceRecord, TrustRuleRecord};

/// All records of a lock table, by key.
pub type Records = BTreeMap<RecordKey, TableRecord>;

/// A record of the lock table. The variants are in the order of the server's enum.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub enum TableRecord {
    /// Clocks and counters.
    Meta(MetaRecord),
    /// A resource that is held or waited for.
    Lock(LockRecord),
    /// The open operations of one node.
    Node(NodeRecord),
    /// An operation with an `Idempotency-Key`.
    Idempotency(IdempotencyRecord),
    /// An API key.
    ApiKey(ApiKeyRecord),
    /// The address and the disk of a node.
    Member(Member),
    /// A licence and its usage.
    Licence(LicenceRecord),
    /// A client that numbers its operations.
    Client(ClientRecord),
    /// The permissions of an API key.
    KeyTerms(KeyTerms),
    /// An event of the audit log.
    Audit(AuditEvent),
    /// The owner label and metadata that a client supplied.
    Description(Description),
    /// The notice of a forced release, kept for the former holder.
    ForcedRelease(ForcedReleaseRecord),
    /// A session.
    Session(SessionRecord),
    /// The pinned limit of a semaphore, and its expiry in ms of cluster time.
    PinnedLimit(u32, u64),
    /// The names of the nodes, and the first fencing token.
    Roster(RosterRecord),
    /// The id and the first token of each ancestor, and whether it was named; then `true` for a drill.
    Lineage(Vec<(u32, u64, bool)>, bool),
    /// The expiry and the id of each ended console login of a group, in ascending order.
    Logouts(Vec<(u64, [u8; 12])>),
    /// The trust rule of an API key.
    TrustRule(TrustRuleRecord),
    /// A freeze, or its tombstone.
    Freeze(FreezeRecord),
    /// The value of a receipt, and its last ms of cluster time.
    Receipt(LockValue, u64),
    /// The running sweep of a tenant.
    Sweep(SweepRecord),
    /// A session with state of cluster version 6.
    SessionWith(SessionRecord, SessionAdditionsRecord),
}

/// The state of a session that needs cluster version 6. It is not stored while it is empty.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
pub struct SessionAdditionsRecord {
    /// True if only its supervisor can close the session.
    pub is_supervised: bool,
    /// The outcome of its close.
    pub outcome: Option<JobOutcome>,
    /// The first caller that has closed it by force.
    pub forced_by: Option<Owner>,
}

/// The names of the nodes, and the first fencing token. An empty roster is not stored.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
pub struct RosterRecord {
    /// The name of each member that has one.
    pub names: BTreeMap<NodeId, NodeName>,
    /// The admitted names that no member has, with their roles.
    pub pending: BTreeMap<NodeName, Role>,
    /// The cluster's first fencing token; 0 if it was not recorded.
    pub first_token: u64,
}

/// A session: its locks are held for as long as its client sends keep-alives.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct SessionRecord {
    /// The tenant whose locks the session can hold.
    pub tenant: TenantId,
    /// The public number, taken from the counter of queue tickets.
    pub number: u64,
    /// The API key that opened the session.
    pub api_key: KeyId,
    /// Cluster time at which the session was opened, in ms.
    pub opened_ms: u64,
    /// Time to live without a keep-alive, in ms.
    pub ttl_ms: u64,
    /// The last ms of cluster time in which the session is valid.
    pub ends_ms: u64,
    /// Cluster time of the close that freed the session's locks, in ms.
    pub closed_ms: Option<u64>,
    /// Cluster time of the first forced close, in ms.
    pub forced_ms: Option<u64>,
    /// The description that other clients see on the session's locks.
    pub description: Description,
    /// True if the session was restored from a backup or closed by force, and can no longer be kept alive.
    pub runs_out: bool,
    /// Number of the session's grants that were force-released.
    pub forced_count: u64,
}

/// The notice of a forced release.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct ForcedReleaseRecord {
    /// The fencing token of the released grant.
    pub token: u64,
    /// The owner label of the former holder.
    pub owner: Option<Owner>,
    /// The reason given for the release.
    pub reason: Reason,
    /// The last ms of cluster time in which the former holder is told of the release.
    pub until_ms: u64,
    /// The session whose keep-alives report the release. Set only for the grant's first key.
    pub session: Option<SessionId>,
}

/// The table's clocks and counters.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct MetaRecord {
    /// Cluster time, in ms.
    pub now_ms: u64,
    /// Wall-clock time, in ms since the Unix epoch.
    pub wall_ms: u64,
    /// The next fencing token.
    pub next_token: u64,
    /// The next queue ticket.
    pub next_ticket: u64,
    /// The next number of an idempotency record.
    pub next_record: u64,
    /// The next number of a client that numbers its operations.
    pub next_client: u64,
    /// Start and end, in cluster time, of the last gap of more than 3 s between log entries.
    pub log_gap: (u64, u64),
    /// The next API key id.
    pub next_key: u64,
    /// The next licence id.
    pub next_licence: u64,
    /// The cluster version, which determines the entry formats that the log may contain.
    pub cluster_version: u8,
    /// The id of the next node to join; 0 before the cluster is bootstrapped.
    pub next_node: u64,
    /// The prefix that is displayed before each resource name.
    pub global_prefix: Option<String>,
    /// API keys that became invalid while requests waited with them, with the time and the reason.
    pub revoked: BTreeMap<KeyId, (u64, RevokeReason)>,
    /// Nothing new is granted before this cluster time.
    pub hold_off_until_ms: u64,
    /// The last day of cluster time with a grant or an extend.
    pub lease_day: u64,
    /// The longest remaining lease on `lease_day` and on the day before, in ms.
    pub longest_ms: (u64, u64),
}

/// An API key.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct ApiKeyRecord {
    /// The key's public id.
    pub id: KeyId,
    /// The licence that the key belongs to.
    pub licence: LicenceId,
    /// Creation time, in ms since the Unix epoch.
    pub created_ms: u64,
    /// Time of last use, in ms since the Unix epoch. Accurate to about a minute.
    pub used_ms: Option<u64>,
}

/// A licence.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct LicenceRecord {
    /// The name given by the operator.
    pub name: LicenceName,
    /// The tenant whose locks its API keys can use.
    pub tenant: TenantId,
    /// The hash of the licence key; `None` for the built-in licence of configured API keys.
    pub key: Option<KeyHash>,
    /// The quota of attempts per period; `None` is unlimited.
    pub limit: Option<u64>,
    /// The length of a quota period.
    pub period: Period,
    /// Expiry time, in ms since the Unix epoch.
    pub expires_ms: Option<u64>,
    /// Creation time, in ms since the Unix epoch.
    pub created_ms: u64,
    /// Revocation time, in ms since the Unix epoch.
    pub revoked_ms: Option<u64>,
    /// The attempts charged to the licence.
    pub usage: UsageRecord,
    /// The licence's most recently deleted API keys, oldest first.
    pub deleted: Vec<(KeyId, KeyHash)>,
}

/// The attempts charged to the licence.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct UsageRecord {
    /// Start of the current period, in ms since the Unix epoch.
    pub start_ms: u64,
    /// End of the current period, in ms since the Unix epoch; `None` if it never ends.
    pub end_ms: Option<u64>,
    /// Attempts used in the current period.
    pub used: u64,
    /// Earlier periods with their attempts, oldest first.
    pub past: Vec<(u64, u64)>,
}

/// Reads the records of a server's table.
///
/// # Panics If the server writes a format that differs from this module's.
pub fn read(table: &LockTable) -> Records {
    let records = table.view().records();
    let read = records.map(|(key, record)| {
        let read = codec::decode(&codec::encode(&record));
        let record =
            read.unwrap_or_else(|error| panic!("{key:?} has an unexpected format: {error}"));
        (key, record)
    });
    read.collect()
}

/// Describes the first record in which two tables differ.
pub fn difference(ours: &Records, theirs: &Records) -> Option<String> {
    let mut keys = ours.keys().chain(theirs.keys());
    let key = keys.find(|key| ours.get(key) != theirs.get(key))?;
    let shown = |records: &Records| {
        let record = records.get(key);
        record.map_or_else(|| "missing".to_owned(), |record| format!("{record:?}"))
    };
    Some(format!("{key:?} is {}, not {}", shown(ours), shown(theirs)))
}

#[cfg(test)]
mod tests;
