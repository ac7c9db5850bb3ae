//! An independent definition of the lock table's records, as cluster version 1 stores them.
//!
//! The server's own types are not used: a field that the server fails to write would be missing on
//! both sides. The format has no field names, so only the order and the types of the fields matter.

use std::collections::BTreeMap;

use evermind_lock::audit::AuditEvent;
use evermind_lock::claim::{Claim, LockMode};
use evermind_lock::command::{ClientId, Description, KeyHash, KeyId, LicenceId, OpId, SessionId};
use evermind_lock::key_set::KeySet;
use evermind_lock::key_terms::KeyTerms;
use evermind_lock::licence::Period;
use evermind_lock::member::Member;
use evermind_lock::names::{
    Holder, IdempotencyKey, IdentityId, LicenceName, Owner, Reason, Resource,
};
use evermind_lock::outcome::{Decision, Refusal, RevokeReason};
use evermind_lock::record::RecordKey;
use evermind_lock::table::LockTable;
use evermind_storage::codec;
use serde::{Deserialize, Serialize};

/// All records of a lock table, by key.
pub type Records = BTreeMap<RecordKey, TableRecord>;

/// A record of the lock table. The variants are in the order of the server's enum.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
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
    /// The join token for which a node id is reserved.
    ReservedNode(u64),
    /// A lock whose holders or waiters use options that a plain lock record cannot store.
    LockWithOptions(LockWithOptionsRecord),
    /// A session.
    Session(SessionRecord),
    /// The pinned limit of a semaphore, and its expiry in ms of cluster time.
    PinnedLimit(u32, u64),
}

/// A session: its locks are held for as long as its client sends keep-alives.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionRecord {
    /// The identity whose locks the session can hold.
    pub identity: IdentityId,
    /// Time to live without a keep-alive, in ms.
    pub ttl_ms: u64,
    /// The last ms of cluster time in which the session is valid.
    pub ends_ms: u64,
    /// Cluster time at which the client closed the session, in ms.
    pub closed_ms: Option<u64>,
    /// The description that other clients see on the session's locks.
    pub description: Description,
    /// True if the session was restored from a backup and can no longer be kept alive.
    pub runs_out: bool,
}

/// The notice of a forced release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForcedReleaseRecord {
    /// The fencing token of the released grant.
    pub token: u64,
    /// The owner label of the former holder.
    pub owner: Option<Owner>,
    /// The reason given for the release.
    pub reason: Reason,
    /// The last ms of cluster time in which the former holder is told of the release.
    pub until_ms: u64,
}

/// The table's clocks and counters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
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
    pub level: u8,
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

/// A resource that is held or waited for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockRecord {
    /// The grant; `None` while the lock is free.
    pub grant: Option<GrantRecord>,
    /// The waiters, in queue order.
    pub queue: Vec<WaiterRecord>,
}

/// A lock whose holders or waiters use options that a plain lock record cannot store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockWithOptionsRecord {
    /// The fields shared with a plain lock record.
    pub plain: LockRecord,
    /// The holders that `plain` cannot store.
    pub holders: HoldersRecord,
    /// An active lock delay: its end in cluster time, and the token of the expired lease.
    pub delayed: Option<(u64, u64)>,
    /// The options that waiters requested, by ticket.
    pub waiters: Vec<(u64, OptionsRecord)>,
}

/// Holders of one resource.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HoldersRecord {
    /// The grants, ordered by fencing token.
    pub grants: Vec<HeldRecord>,
    /// Shared requests with a ticket below this value may join the current holders.
    pub phase_below: u64,
    /// The first fencing token granted since the resource was last free.
    pub fence_from: u64,
}

/// A grant, with the options that its holder requested.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldRecord {
    /// The holder, fencing token and expiry.
    pub grant: GrantRecord,
    /// The requested options.
    pub terms: OptionsRecord,
    /// Cluster time of the grant, in ms.
    pub granted_ms: u64,
    /// The requested lease, in ms.
    pub lease_ms: u64,
}

/// A grant: a holder, its fencing token and its lease.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrantRecord {
    /// The uuid that holds the lock.
    pub holder: Holder,
    /// The grant's fencing token.
    pub token: u64,
    /// The last ms of the lease, in cluster time.
    pub expires_ms: u64,
    /// Set if only one request received the grant: the lock is released if its client disconnects.
    /// Holds that request's operation id, and the names of all requests of its wait, its own first.
    pub release_on_disconnect: Option<(OpId, Vec<RequestName>)>,
    /// True if the holder requested FIFO order.
    pub fifo: bool,
    /// Number of attempts charged for the acquire.
    pub attempts: u32,
    /// The remaining lease in ms when it was granted or last extended.
    pub length_ms: u64,
}

/// A waiter in a lock's queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaiterRecord {
    /// The waiter's uuid.
    pub holder: Holder,
    /// The licence that is charged.
    pub licence: LicenceId,
    /// The queue ticket. Lower tickets are granted first.
    pub ticket: u64,
    /// Cluster time at which the waiter joined the queue, in ms.
    pub joined_ms: u64,
    /// The total waiting window, in ms.
    pub window_ms: u64,
    /// Number of retries that a polling client would make in the window.
    pub retry_attempts: u32,
    /// Retries accrued under the options of an earlier request.
    pub polled: u32,
    /// Retries that were already charged.
    pub credit: u32,
    /// The requested lease, in ms.
    pub lease_ms: u64,
    /// True if the waiter requested FIFO order.
    pub fifo: bool,
    /// The waiter's connected requests, oldest first.
    pub attached: Vec<WaitingRequest>,
    /// Requests of nodes that the leader cannot reach.
    pub detached: Vec<WaitingRequest>,
    /// Cluster time at which the waiter loses its position; `None` while a request is connected.
    pub position_ends_ms: Option<u64>,
    /// The requests that get their outcome from this wait.
    pub names: Vec<RequestName>,
    /// The requested options. Stored in [`LockWithOptionsRecord`], not in this record.
    #[serde(skip)]
    pub terms: OptionsRecord,
}

/// One HTTP request of a waiter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitingRequest {
    /// The request's operation id.
    pub operation: OpId,
    /// The request's API key.
    pub caller: KeyId,
    /// Cluster time at which the request was first applied, in ms.
    pub since_ms: u64,
    /// Number of times that the request's node had been detached before.
    pub generation: u64,
    /// The name that identifies retries of the request.
    pub name: Option<RequestName>,
}

/// The name that identifies retries of a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RequestName {
    /// The `Idempotency-Key`.
    Key(IdempotencyKey),
    /// The client id and the operation's sequence number.
    Client(ClientId, u64),
    /// The first 16 bytes of the SHA-256 of the `Idempotency-Key`. Since cluster version 2.
    Digest([u8; 16]),
}

/// The open operations of one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRecord {
    /// The node's incarnation, which increases with every start.
    pub incarnation: u64,
    /// Operations below this sequence were answered.
    pub answered_below: u64,
    /// Number of times that all requests of the node were detached.
    pub detachments: u64,
    /// Cluster time of the last detachment, in ms.
    pub detached_ms: u64,
    /// The outcomes of unanswered operations, by sequence number.
    pub outcomes: Vec<(u64, Decision)>,
}

/// An operation with an `Idempotency-Key`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdempotencyRecord {
    /// The operation's fingerprint and state.
    pub request: KeptRequest,
    /// The record's sequence number.
    pub sequence: u64,
    /// Cluster time at which the record expires, in ms; `None` while the acquire waits.
    pub until_ms: Option<u64>,
}

/// An operation that may be retried.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptRequest {
    /// The digest of the request.
    pub fingerprint: [u8; 16],
    /// The operation's progress or outcome.
    pub state: KeptState,
}

/// The progress or outcome of an operation that may be retried.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeptState {
    /// The acquire is still waiting.
    Open {
        /// The requested lock.
        resource: Resource,
        /// The waiter's uuid.
        holder: Holder,
    },
    /// The operation is decided. A retry reports this outcome.
    Done(KeptAnswer),
    /// The lock was granted, and released because the client had disconnected: a retry starts over
    /// and is not charged again.
    Paid {
        /// Number of attempts charged for the acquire.
        attempts: u32,
    },
}

/// A client that numbers its operations.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientRecord {
    /// The number that the cluster assigned to the client.
    pub number: u64,
    /// Cluster time of the next check for the client's expiry, in ms.
    pub check_ms: u64,
    /// Cluster time of the client's last activity, in ms.
    pub last_ms: u64,
    /// The settled sequence numbers: all below the first value, and the inclusive ranges.
    pub settled: (u64, Vec<(u64, u64)>),
    /// The client's last sequence number. Higher numbers count as settled.
    pub last_sequence: u64,
    /// The unsettled and the waiting operations, by sequence number.
    pub operations: Vec<(u64, KeptRequest)>,
}

/// The outcome that a retry reports.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeptAnswer {
    /// The lock was granted.
    Granted {
        /// The uuid of the first request.
        holder: Holder,
        /// The fencing token.
        token: u64,
        /// Number of attempts charged for the acquire.
        attempts: u32,
    },
    /// The lease was extended.
    Extended {
        /// The fencing token.
        token: u64,
    },
    /// The lock was released.
    Released,
    /// The operation was refused.
    Refused(Refusal),
    /// A session was opened.
    SessionOpened(SessionId),
}

/// An API key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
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
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LicenceRecord {
    /// The name given by the operator.
    pub name: LicenceName,
    /// The identity whose locks its API keys can use.
    pub identity: IdentityId,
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
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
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
    let records = table.freeze().records();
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

/// The stored options of a holder or a waiter.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OptionsRecord {
    pub(crate) mode: LockMode,
    pub(crate) max_hold_ms: Option<u64>,
    pub(crate) lock_delay_ms: u64,
    pub(crate) session: Option<SessionId>,
    pub(crate) keys: Option<KeySet>,
}

impl OptionsRecord {
    pub(crate) fn of(claim: &Claim) -> Self {
        Self {
            mode: claim.mode,
            max_hold_ms: claim.max_hold_ms,
            lock_delay_ms: claim.lock_delay_ms,
            session: claim.lifetime.session(),
            keys: claim.keys.set().cloned(),
        }
    }

    pub(crate) fn key_count(&self) -> u32 {
        self.keys.as_ref().map_or(1, KeySet::count)
    }
}
