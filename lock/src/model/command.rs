//! The commands in log entries. They carry their own timestamps and random values.

use std::fmt;

use serde::{Deserialize, Serialize};

pub use crate::audit::AuditEntry;
pub use crate::claim::{Claim, ClaimOptions, KeySelection, LockMode};
pub use crate::client_operation::{ClientOperation, Settled};
use crate::cluster_version::{CLUSTER_VERSION_6, ClusterVersion};
pub use crate::conditional::Conditional;
pub use crate::description::Description;
pub use crate::freeze::{AddFreeze, AdmitWaiter, ChangeFreeze, RemoveFreeze};
pub use crate::ids::{AuditId, ClientId, KeyHash, KeyId, LicenceId, NodeId, OpId, SessionId};
pub use crate::job_outcome::JobOutcome;
pub use crate::key_set::{KeySet, LockKeys};
use crate::key_terms::KeyTerms;
use crate::licence::Period;
use crate::logout::{Login, LoginGroup};
use crate::member::Role;
pub use crate::member::{ChangeMember, InitialMember, Initialize, JoinMember, MemberReport};
use crate::names::{AuditText, Holder, LicenceName, NodeName, Owner, Reason, Resource, TenantId};
pub use crate::request::{Idempotency, RequestName};
pub use crate::session::{CloseSession, SessionCommand, SessionStep};
pub use crate::stage::{StageName, StageRequest, StageStep, StageTerms};
pub use crate::trust_rule::CreateTrustRule;

/// The leader's clocks when it proposed an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    /// The cluster time (the replicated monotonic clock by which leases expire), in ms.
    pub cluster_ms: u64,
    /// The leader's Raft term when it read its clocks. The timestamps are ignored if the log entry
    /// is appended in a different term.
    pub term: u64,
    /// The wall clock, in ms since 1970. Used for licences, API keys and audits, never for leases.
    pub wall_ms: u64,
}

/// The id of a command, used to deduplicate it so that it takes effect at most once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    /// The operation's id, unique in the cluster.
    pub id: OpId,
    /// A sequence number below which the proposing node no longer needs the outcomes of its
    /// operations. Those outcomes are deleted, and late duplicates of the operations are ignored.
    pub answered_below: u64,
}

/// One entry of the log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command {
    /// The deduplication id; `None` for internal commands, which are idempotent.
    pub operation: Option<Operation>,
    /// The requested change.
    pub action: Action,
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.operation {
            Some(op) => write!(
                f,
                "{}/{}/{} {}",
                op.id.node,
                op.id.incarnation,
                op.id.sequence,
                self.action.name()
            ),
            None => f.write_str(self.action.name()),
        }
    }
}

/// The change that a command makes to the table. Variant indexes are on disk, so only append
/// variants.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// Acquires a lock, or waits for it.
    Acquire(Acquire),
    /// Extends a lease.
    Extend(Extend),
    /// Releases a lock, or cancels a wait.
    Release(Release),
    /// Cleans up an acquire whose client disconnected before the response was sent.
    Abandon(Attachment),
    /// Reconnects a waiting request to its queue entry after its node was wrongly considered dead.
    Reattach(Attachment),
    /// Marks the waiting requests of an unreachable node as disconnected, so they get no grants.
    DetachNode {
        /// The unresponsive node.
        node: NodeId,
        /// The node's start count as known to the leader. If the node has restarted since, the
        /// command has no effect.
        incarnation: u64,
    },
    /// Removes expired leases, waiters and records, and advances the replicated cluster time.
    Expire,
    /// Records a member's addresses and version. The first report also sets its data directory id.
    RecordMember(MemberReport),
    /// Adds an API key from the node configuration, creating a built-in licence for it if needed.
    AddApiKey {
        /// The hash of the API key.
        hash: KeyHash,
        /// The tenant (lock namespace) that the API key can access.
        tenant: TenantId,
    },
    /// Creates a licence.
    CreateLicence(CreateLicence),
    /// Revokes a licence permanently. Its API keys are rejected, and their queued acquires fail.
    RevokeLicence(LicenceId),
    /// Creates an API key under a licence.
    CreateApiKey {
        /// The hash of the licence key.
        licence: KeyHash,
        /// The hash of the new API key.
        hash: KeyHash,
        /// Restrictions of the key; `None` if it may do everything that its licence allows.
        terms: Option<KeyTerms>,
    },
    /// Deletes an API key of a licence, and cancels the acquires that are waiting with that key.
    DeleteApiKey {
        /// The hash of the licence key.
        licence: KeyHash,
        /// The hash of the API key.
        hash: KeyHash,
    },
    /// Deletes an API key by its id, for operators. Also accepts keys from the node configuration.
    DeleteApiKeyById {
        /// The licence that the key belongs to.
        licence: LicenceId,
        /// The API key to delete.
        key: KeyId,
    },
    /// Puts an acquire back at the tail of the queue. Used when the acquire's queue entry expired
    /// while the node that serves the request was unreachable.
    Resume(Box<Resume>),
    /// Sets a member's desired role. The leader then changes the Raft membership.
    ChangeMember(ChangeMember),
    /// Removes a member that is marked as leaving and no longer receives the Raft log. The member's
    /// node id is rejected from then on.
    RemoveMember(NodeId),
    /// Raises the cluster version, if every member supports the new version.
    RaiseClusterVersion(ClusterVersion),
    /// Changes the name, the quota or the expiry of a licence. Its API keys and usage are kept.
    UpdateLicence(UpdateLicence),
    /// Adds an audit event for a change that is about to be made.
    BeginAudit(AuditEntry),
    /// Adds the outcome to an audit event.
    EndAudit {
        /// The id of the audit event to complete.
        event: AuditId,
        /// The result of the audited request: `done`, or an error code.
        outcome: AuditText,
    },
    /// Force-releases another client's grant.
    ForceRelease(ForceRelease),
    /// Removes another client's waiter from the queue.
    EvictWaiter(EvictWaiter),
    /// Opens a session, keeps it alive, or closes it.
    Session(Box<SessionCommand>),
    /// Changes the number of permits that a semaphore has.
    SetLimit(SetLimit),
    /// A batch of session keep-alives, each with its API key: at most
    /// [`crate::limits::KEEP_ALIVES_PER_ENTRY_MAX`]. Each succeeds or fails independently.
    KeepSessions(Vec<(KeyId, SessionId)>),
    /// Closes another client's session, and force-releases its locks.
    CloseSession(CloseSession),
    /// Resumes grants that a restore has paused. Has no effect if grants are not paused.
    EndHoldOff,
    /// Sets the initial configuration and the cluster version of a new cluster. This is the only
    /// action that may have a higher version than the table. Ignored once the cluster is
    /// bootstrapped.
    Initialize(Initialize),
    /// Admits a name, so that an empty node can join under it, or withdraws the admission.
    AdmitName {
        /// The name of the node.
        name: NodeName,
        /// The role that the node gets when it joins; a member that has the name keeps its role.
        /// [`Role::Leaving`] withdraws the admission, and removes the members of that name.
        role: Role,
    },
    /// Adds an empty node with an admitted name under a new node id. It replaces a member that has
    /// the same name and peer address.
    JoinMember(JoinMember),
    /// Records the name of a member that has none. A member's name never changes.
    NameMember {
        /// The member.
        node: NodeId,
        /// The member's name.
        name: NodeName,
    },
    /// Sets the cluster's date back to this time, in ms since 1970, after wrong clocks moved it
    /// ahead. Licences and API keys that expire after that time are valid again. A later time than
    /// the cluster's date has no effect.
    RewindDate(u64),
    /// Ends a login to the console, so that every node refuses its cookie.
    LogOut(LoginGroup, Login),
    /// Creates an API key under the licence with this id, for operators.
    IssueApiKey {
        /// The licence, which may be a built-in licence.
        licence: LicenceId,
        /// The hash of the new API key.
        hash: KeyHash,
        /// The permissions and restrictions of the key.
        terms: KeyTerms,
    },
    /// Compares the values of locks, and grants, extends or releases them.
    Conditional(Conditional),
    /// Creates an API key that has a trust rule in place of a secret, or replaces one.
    CreateTrustRule(Box<CreateTrustRule>),
    /// Freezes a key or a prefix.
    AddFreeze(AddFreeze),
    /// Ends a freeze.
    RemoveFreeze(RemoveFreeze),
    /// Changes the owner, the reason or the end of a freeze.
    ChangeFreeze(ChangeFreeze),
    /// Grants one waiter in spite of freezes.
    AdmitWaiter(AdmitWaiter),
    /// [`Self::ForceRelease`] with the caller's name, for the events. Needs cluster version 6.
    ForceReleaseBy(ForceRelease, Owner),
    /// [`Self::CloseSession`] with the caller's name, for the events. Needs cluster version 6.
    CloseSessionBy(CloseSession, Owner),
}

impl Action {
    /// Returns the action's name, for logs.
    pub fn name(&self) -> &'static str {
        match self {
            Action::Acquire(_) => "acquire",
            Action::Extend(_) => "extend",
            Action::Release(_) => "release",
            Action::Abandon(_) => "abandon",
            Action::Reattach(_) => "reattach",
            Action::DetachNode { .. } => "detach-node",
            Action::Expire => "expire",
            Action::RecordMember(_) => "record-member",
            Action::AddApiKey { .. } => "add-api-key",
            Action::CreateLicence(_) => "create-licence",
            Action::RevokeLicence(_) => "revoke-licence",
            Action::CreateApiKey { .. } => "create-api-key",
            Action::DeleteApiKey { .. } | Action::DeleteApiKeyById { .. } => "delete-api-key",
            Action::Resume(_) => "resume",
            Action::ChangeMember(_) => "change-member",
            Action::RemoveMember(_) => "remove-member",
            Action::RaiseClusterVersion(_) => "raise-cluster-version",
            Action::UpdateLicence(_) => "update-licence",
            Action::BeginAudit(_) => "begin-audit",
            Action::EndAudit { .. } => "end-audit",
            Action::ForceRelease(_) | Action::ForceReleaseBy(..) => "force-release",
            Action::EvictWaiter(_) => "evict-waiter",
            Action::Session(_) | Action::KeepSessions(_) => "session",
            Action::SetLimit(_) => "set-limit",
            Action::CloseSession(_) | Action::CloseSessionBy(..) => "close-session",
            Action::EndHoldOff => "end-hold-off",
            Action::Initialize(_) => "initialize",
            Action::AdmitName { .. } => "admit-name",
            Action::JoinMember(_) => "join-member",
            Action::NameMember { .. } => "name-member",
            Action::RewindDate(_) => "rewind-date",
            Action::LogOut(..) => "log-out",
            Action::IssueApiKey { .. } => "issue-api-key",
            Action::Conditional(_) => "conditional",
            Action::CreateTrustRule(_) => "create-trust-rule",
            Action::AddFreeze(_) => "add-freeze",
            Action::RemoveFreeze(_) => "remove-freeze",
            Action::ChangeFreeze(_) => "change-freeze",
            Action::AdmitWaiter(_) => "admit-waiter",
        }
    }

    /// Adds the caller's name to a forced release or close, if `cluster_version` can store it.
    #[must_use]
    pub fn by(self, name: Owner, cluster_version: ClusterVersion) -> Self {
        match self {
            _ if cluster_version < CLUSTER_VERSION_6 => self,
            Action::ForceRelease(force) => Action::ForceReleaseBy(force, name),
            Action::CloseSession(close) => Action::CloseSessionBy(close, name),
            _ => self,
        }
    }

    /// Returns the acquire of an `Acquire` or `Resume` action.
    pub fn as_acquire(&self) -> Option<&Acquire> {
        match self {
            Action::Acquire(acquire) => Some(acquire),
            Action::Resume(resume) => Some(&resume.acquire),
            _ => None,
        }
    }
}

/// A request to acquire locks. Values that are out of range are clamped.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acquire {
    /// The id of the caller's API key, which determines the tenant namespace of the lock.
    pub caller: KeyId,
    /// The requested locks and their lease and options.
    pub claim: Claim,
    /// The holder's id (`uuid` in the API).
    pub holder: Holder,
    /// The client's retry count, up to [`crate::limits::RETRY_ATTEMPTS_MAX`]. Used only for
    /// billing: a wait is charged as if the client had polled, with its retries spread evenly over
    /// `window_ms`.
    pub retry_attempts: u32,
    /// The maximum wait in ms, up to [`crate::limits::WINDOW_MS_MAX`]; 0 does not wait.
    pub window_ms: u64,
    /// True if the client requires strict FIFO order: shared (read) requests then cannot overtake
    /// earlier waiters in this lock's queue.
    pub fifo: bool,
    /// Identifies retries of this request; `None` disables deduplication.
    pub idempotency: Option<Idempotency>,
}

/// A request to resume an interrupted wait.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resume {
    /// The interrupted acquire, with its full wait timeout and retry count.
    pub acquire: Acquire,
    /// The time already spent waiting, in ms.
    pub waited_ms: u64,
    /// The quota units that the acquire was charged before its wait was interrupted: at least 1 for
    /// each lock key.
    pub attempts: u32,
}

/// A request to extend a lease.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Extend {
    /// The id of the caller's API key, which determines the tenant namespace of the lock.
    pub caller: KeyId,
    /// The lock to extend. For a multi-key lock: either any one of its keys, or all of them.
    pub keys: LockKeys,
    /// The id of the lock's holder (`uuid` in the API).
    pub holder: Holder,
    /// The fencing token of the grant to extend; `None` extends whichever grant the holder has.
    pub fencing_token: Option<u64>,
    /// The change to the remaining lease.
    pub change: LeaseChange,
    /// The stage to start, renew or end. Needs cluster version 6. Boxed, because it is rare.
    pub stage: Option<Box<StageRequest>>,
    /// Identifies retries of this request; `None` disables deduplication.
    pub idempotency: Option<Idempotency>,
}

/// The effect of an [`Extend`] on a lease. Only a long lock can end up with more than
/// [`crate::limits::LEASE_MS_MAX`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaseChange {
    /// Adds this many ms to the current expiry. A lease without expiry stays as it is.
    Add(u64),
    /// Sets the remaining time to this many ms, at least 1, or to [`crate::limits::NO_EXPIRY`].
    Set(u64),
    /// Raises the remaining time to this many ms, or as far as the maximum hold time allows. A
    /// longer lease stays as it is, so a repeated request needs no deduplication.
    AtLeast(u64),
}

impl LeaseChange {
    /// Returns the time that is requested, in ms.
    pub fn ms(self) -> u64 {
        match self {
            Self::Add(ms) | Self::Set(ms) | Self::AtLeast(ms) => ms,
        }
    }
}

/// A request to release a lock or cancel a wait.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Release {
    /// The id of the caller's API key, which determines the tenant namespace of the lock.
    pub caller: KeyId,
    /// The lock to release. For a multi-key lock: either any one of its keys, or all of them. For a
    /// pool: any member.
    pub keys: LockKeys,
    /// The id of the holder or waiter (`uuid` in the API).
    pub holder: Holder,
    /// If set, only the grant with this fencing token is released, and no wait is cancelled.
    pub fencing_token: Option<u64>,
    /// The delay before the released lock can be granted again, in ms; 0 frees it at once. At most
    /// [`crate::limits::LONG_LEASE_MS_MAX`], and capped by the grant's maximum hold time. More than
    /// [`crate::limits::LEASE_MS_MAX`] has the requirements of a long lock.
    pub after_ms: u64,
    /// The result of the work under the lock, for its history.
    pub outcome: Option<JobOutcome>,
    /// The stage that sends the release. Without it, the release waits for the end of a live stage.
    /// Needs cluster version 6.
    pub stage: Option<Box<StageName>>,
    /// Identifies retries of this request; `None` disables deduplication.
    pub idempotency: Option<Idempotency>,
}

/// A request to release another client's grant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForceRelease {
    /// The caller's API key, which needs the `force` permission and can affect only its own
    /// tenant's locks. `None` for an operator.
    pub caller: Option<KeyId>,
    /// The lock.
    pub resource: Resource,
    /// The fencing token of the grant to release. A later grant of the lock is unaffected.
    pub fencing_token: u64,
    /// The reason reported to the former holder.
    pub reason: Reason,
    /// True to open the lock at once. Otherwise it stays closed until the grant's lease and lock delay
    /// would have ended.
    pub is_immediate: bool,
}

/// A request to remove another client's waiter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EvictWaiter {
    /// The caller's API key, which needs the `force` permission and can affect only its own
    /// tenant's locks. `None` for an operator.
    pub caller: Option<KeyId>,
    /// The lock.
    pub resource: Resource,
    /// The ticket (unique queue sequence number) of the waiter to remove.
    pub ticket: u64,
}

/// A request to change the limit of a semaphore.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetLimit {
    /// The caller's API key, which needs the `force` permission and can affect only its own
    /// tenant's locks. `None` for an operator.
    pub caller: Option<KeyId>,
    /// The semaphore to change. It need not have holders or waiters yet.
    pub resource: Resource,
    /// The semaphore's new limit, clamped to between 1 and [`crate::limits::PERMITS_MAX`]. It
    /// overrides the limit that acquire requests specify, until the semaphore has been unused for
    /// [`crate::limits::PINNED_LIMIT_MS`].
    pub limit: u32,
}

/// A request to create a licence.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateLicence {
    /// The licence's display name. Need not be unique.
    pub name: LicenceName,
    /// The tenant (lock namespace) of the licence's API keys. Licences may share one.
    pub tenant: TenantId,
    /// The hash of the licence key.
    pub key: KeyHash,
    /// The quota in acquire attempts per period, up to [`crate::limits::ALLOWANCE_MAX`]; `None` is
    /// unlimited.
    pub limit: Option<u64>,
    /// The interval at which the quota resets.
    pub period: Period,
    /// The expiry, in ms since 1970; `None` if there is none.
    pub expires_ms: Option<u64>,
}

/// A request to update a licence. A field that is `None` is unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[allow(clippy::option_option, reason = "`Some(None)` clears a field")]
pub struct UpdateLicence {
    /// The id of the licence to update, which may be a built-in licence.
    pub licence: LicenceId,
    /// The new display name.
    pub name: Option<LicenceName>,
    /// The new quota per period; `Some(None)` is unlimited. If the new quota is at or below the
    /// current usage, further acquires are refused.
    pub limit: Option<Option<u64>>,
    /// The new expiry in ms since 1970; `Some(None)` removes it. A future date renews an expired
    /// licence, and a past date expires it.
    pub expires_ms: Option<Option<u64>>,
}

/// Identifies one acquire request by its operation id, lock and holder id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attachment {
    /// The id of the acquire.
    pub operation: OpId,
    /// The requested lock.
    pub resource: Resource,
    /// The holder id in the request (`uuid` in the API).
    pub holder: Holder,
}

// Commands are moved several times on their way to the table. Larger copies take a slower path.
const _: () = assert!(size_of::<Action>() <= 256);
