//! The records of a replicated table, as level 1 stores them, described a second time.
//!
//! The server's own types are not used: a field that the server does not write would be missing on
//! both sides. The format has no field names, so only the order and the types of the fields count.

use std::collections::BTreeMap;

use evermind_lock::audit::AuditEvent;
use evermind_lock::claim::ClaimTerms;
use evermind_lock::command::{ClientId, Description, KeyHash, KeyId, LicenceId, OpId, SessionId};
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

/// A whole table.
pub type Records = BTreeMap<RecordKey, TableRecord>;

/// One record, in the order of the server's enum.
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
    /// What an API key may do.
    KeyTerms(KeyTerms),
    /// An event of the audit log.
    Audit(AuditEvent),
    /// What a client says about itself.
    Description(Description),
    /// What the former holder of a lock is told.
    ForcedRelease(ForcedReleaseRecord),
    /// The join token that an id is kept for.
    ReservedNode(u64),
    /// A resource with other holders or waiters than those of a plain lock.
    TermedLock(TermedLockRecord),
    /// What a client keeps alive.
    Session(SessionRecord),
    /// The limit of a semaphore that someone has set, and until when.
    PinnedLimit(u32, u64),
}

/// What a client keeps alive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionRecord {
    /// Whose locks it can have.
    pub identity: IdentityId,
    /// How long it lasts without a sign of life.
    pub ttl_ms: u64,
    /// Its last ms, in cluster time.
    pub ends_ms: u64,
    /// When its client closed it, in cluster time.
    pub closed_ms: Option<u64>,
    /// What others see of its locks.
    pub description: Description,
    /// Since a restore from a backup, nobody can keep it alive.
    pub runs_out: bool,
}

/// A lock that someone else released.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForcedReleaseRecord {
    /// The fencing token of its grant.
    pub token: u64,
    /// Who held it.
    pub owner: Option<Owner>,
    /// Why it was released.
    pub reason: Reason,
    /// The last ms in which the former holder is told, in cluster time.
    pub until_ms: u64,
}

/// Clocks and counters. A counter holds the next number.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MetaRecord {
    /// Cluster time.
    pub now_ms: u64,
    /// Wall clock, in ms since 1970.
    pub wall_ms: u64,
    /// For fencing tokens.
    pub next_token: u64,
    /// For positions in wait queues.
    pub next_ticket: u64,
    /// For operations with an `Idempotency-Key`.
    pub next_record: u64,
    /// For clients that number their operations.
    pub next_client: u64,
    /// The last time of more than 3 s without an entry: from, until.
    pub log_gap: (u64, u64),
    /// For API keys.
    pub next_key: u64,
    /// For licences.
    pub next_licence: u64,
    /// What the log may have.
    pub level: u8,
    /// The id of the next node that joins; 0 before the founding.
    pub next_node: u64,
    /// Displayed before each resource.
    pub global_prefix: Option<String>,
    /// API keys that became invalid while requests waited with them: since when, and why.
    pub revoked: BTreeMap<KeyId, (u64, RevokeReason)>,
    /// Nothing new is granted before this cluster time.
    pub hold_off_until_ms: u64,
    /// The last day of cluster time with a grant or an extend.
    pub lease_day: u64,
    /// The most that was left on a lease on that day, and on the day before.
    pub longest_ms: (u64, u64),
}

/// A resource that is held or waited for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockRecord {
    /// `None` while the lock is free.
    pub grant: Option<GrantRecord>,
    /// In the order of the queue.
    pub queue: Vec<WaiterRecord>,
}

/// A resource with other holders or waiters than those of a plain lock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TermedLockRecord {
    /// What a plain lock would have.
    pub plain: LockRecord,
    /// The other holders.
    pub holders: HoldersRecord,
    /// Nobody gets the lock before this time, after the lease with this token.
    pub delayed: Option<(u64, u64)>,
    /// What waiters ask for, by ticket.
    pub waiters: Vec<(u64, ClaimTerms)>,
}

/// Holders of one resource.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HoldersRecord {
    /// By fencing token.
    pub grants: Vec<HeldRecord>,
    /// Shared requests with lower tickets get the lock too.
    pub phase_below: u64,
    /// The first token since the resource was free.
    pub fence_from: u64,
}

/// A holder and what it asked for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldRecord {
    /// Its lease.
    pub grant: GrantRecord,
    /// What it asked for.
    pub terms: ClaimTerms,
    /// When it was granted, in cluster time.
    pub granted_ms: u64,
    /// The lease that it asked for.
    pub lease_ms: u64,
}

/// A lease.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrantRecord {
    /// The uuid that holds the lock.
    pub holder: Holder,
    /// Its fencing token.
    pub token: u64,
    /// The last ms of the lease, in cluster time.
    pub expires_ms: u64,
    /// The only request that was answered with the grant, and the names of the requests of its wait,
    /// its own first: if its client disconnects, the lock is released.
    pub release_on_disconnect: Option<(OpId, Vec<RequestName>)>,
    /// Whether the holder asked for queue order.
    pub fifo: bool,
    /// What the acquire was charged.
    pub attempts: u32,
    /// What was left of the lease when it was granted or last extended.
    pub length_ms: u64,
}

/// A uuid that waits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaiterRecord {
    /// The uuid.
    pub holder: Holder,
    /// The licence that is charged.
    pub licence: LicenceId,
    /// Its position: lower tickets are granted first.
    pub ticket: u64,
    /// When it joined the queue, in cluster time.
    pub joined_ms: u64,
    /// How long it waits in all.
    pub window_ms: u64,
    /// The retries that polling would make in this time.
    pub retry_attempts: u32,
    /// Retries that an earlier request with other terms had made.
    pub polled: u32,
    /// Retries that were paid for before.
    pub credit: u32,
    /// The lease that it asks for.
    pub lease_ms: u64,
    /// Whether it asks for queue order.
    pub fifo: bool,
    /// Its connected requests, the newest last.
    pub attached: Vec<WaitingRequest>,
    /// Requests of nodes that the leader cannot reach.
    pub detached: Vec<WaitingRequest>,
    /// When it loses its position, in cluster time; `None` while a request is connected.
    pub position_ends_ms: Option<u64>,
    /// The requests that get their outcome from this wait.
    pub names: Vec<RequestName>,
    /// What it asks for. In a record, [`TermedLockRecord`] has it.
    #[serde(skip)]
    pub terms: ClaimTerms,
}

/// One HTTP request of a waiter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitingRequest {
    /// Its operation.
    pub operation: OpId,
    /// Its API key.
    pub caller: KeyId,
    /// When it was applied first, in cluster time.
    pub since_ms: u64,
    /// How often the node had been detached before.
    pub generation: u64,
    /// How a retry is recognised.
    pub name: Option<RequestName>,
}

/// How a retry of a request is recognised.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RequestName {
    /// By its `Idempotency-Key`.
    Key(IdempotencyKey),
    /// By its client, and its number there.
    Client(ClientId, u64),
    /// By the first half of the SHA-256 of its `Idempotency-Key`. From level 2 on.
    Digest([u8; 16]),
}

/// The open operations of one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRecord {
    /// Which start of the node this is.
    pub incarnation: u64,
    /// Operations below this sequence were answered.
    pub answered_below: u64,
    /// How often all requests of the node were detached.
    pub detachments: u64,
    /// When that was last, in cluster time.
    pub detached_ms: u64,
    /// The outcomes of the others, by sequence.
    pub outcomes: Vec<(u64, Decision)>,
}

/// An operation with an `Idempotency-Key`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdempotencyRecord {
    /// What is known of it.
    pub request: KeptRequest,
    /// Its number.
    pub sequence: u64,
    /// When it is dropped, in cluster time; `None` while the acquire waits.
    pub until_ms: Option<u64>,
}

/// An operation that may be retried.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptRequest {
    /// The digest of the request.
    pub fingerprint: [u8; 16],
    /// What is known of its outcome.
    pub state: KeptState,
}

/// What is known of the outcome of an operation that may be retried.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeptState {
    /// The acquire waits.
    Open {
        /// The lock.
        resource: Resource,
        /// The uuid that waits.
        holder: Holder,
    },
    /// It is decided: a retry reports this outcome.
    Done(KeptAnswer),
    /// The lock was granted, and released because the client had disconnected: a retry starts over and is
    /// not charged again.
    Paid {
        /// What was charged.
        attempts: u32,
    },
}

/// A client that numbers its operations.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientRecord {
    /// Its number.
    pub number: u64,
    /// When an entry checks whether it is forgotten, in cluster time.
    pub check_ms: u64,
    /// When one of its operations was last applied, answered or ended, in cluster time.
    pub last_ms: u64,
    /// All numbers below the first are settled, and those in the ranges, each with its first and last.
    pub settled: (u64, Vec<(u64, u64)>),
    /// Higher numbers are settled too.
    pub last_sequence: u64,
    /// Those that are not settled, and those that wait, by number.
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
        /// What was charged.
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
    /// Its public number.
    pub id: KeyId,
    /// The licence that it belongs to.
    pub licence: LicenceId,
    /// Wall clock.
    pub created_ms: u64,
    /// Wall clock, to about a minute.
    pub used_ms: Option<u64>,
}

/// A licence.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LicenceRecord {
    /// As the operator named it.
    pub name: LicenceName,
    /// The identity whose locks its API keys can use.
    pub identity: IdentityId,
    /// `None` for the licence of the API keys that the operator configures.
    pub key: Option<KeyHash>,
    /// Attempts in one period; `None` is unlimited.
    pub limit: Option<u64>,
    /// How long a period is.
    pub period: Period,
    /// Wall clock.
    pub expires_ms: Option<u64>,
    /// Wall clock.
    pub created_ms: u64,
    /// Wall clock.
    pub revoked_ms: Option<u64>,
    /// What it was charged.
    pub usage: UsageRecord,
    /// Its last deleted API keys, oldest first.
    pub deleted: Vec<(KeyId, KeyHash)>,
}

/// What a licence was charged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsageRecord {
    /// When the current period began, by the wall clock.
    pub start_ms: u64,
    /// When it ends; `None` if it does not.
    pub end_ms: Option<u64>,
    /// Attempts in it.
    pub used: u64,
    /// Earlier periods with their attempts, oldest first.
    pub past: Vec<(u64, u64)>,
}

/// Reads the records of a server's table.
///
/// # Panics
/// If the server writes another format than the one described here.
pub fn read(table: &LockTable) -> Records {
    let records = table.freeze().records();
    let read = records.map(|(key, record)| {
        let read = codec::decode(&codec::encode(&record));
        let record = read.unwrap_or_else(|error| panic!("{key:?} has another format: {error}"));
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
