//! The entries of the log: commands, with time and randomness already resolved.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

pub use crate::audit::AuditEntry;
pub use crate::claim::{Claim, Lifetime, LockMode};
pub use crate::client_operation::{ClientOperation, Settled};
pub use crate::description::Description;
pub use crate::ids::{AuditId, ClientId, KeyHash, KeyId, LicenceId, NodeId, OpId, SessionId};
pub use crate::key_set::{KeySet, LockKeys};
use crate::key_terms::KeyTerms;
use crate::level::ClusterVersion;
use crate::licence::Period;
pub use crate::member::{AddMember, ChangeMember, MemberReport};
use crate::names::{AuditText, Holder, IdentityId, LicenceName, Reason, Resource};
pub use crate::request::{Idempotency, RequestName};
pub use crate::session::{SessionCommand, SessionStep};

/// The leader's clocks when it proposed an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    /// Cluster time, in ms.
    pub cluster_ms: u64,
    /// The term of the clock. An entry that is appended in another term ignores the stamp.
    pub term: u64,
    /// The wall clock, in ms since 1970. Only for the dates of licences, never for leases.
    pub wall_ms: u64,
}

/// The name under which a command takes effect at most once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    /// Unique in the cluster.
    pub id: OpId,
    /// Every operation of this incarnation with a lower sequence was answered: its decision is
    /// dropped, and a late duplicate is never applied.
    pub answered_below: u64,
}

/// One entry of the log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command {
    /// `None` for the cluster's own commands: applying one of them twice changes nothing.
    pub operation: Option<Operation>,
    /// What to do.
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

/// What a command does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Acquires a lock, or waits for it.
    Acquire(Acquire),
    /// Extends a lease.
    Extend(Extend),
    /// Releases a lock, or ends a wait.
    Release(Release),
    /// The client of an acquire disconnected before its answer was written to a socket.
    Abandon(Attachment),
    /// The client of an acquire is still connected, although its node was considered dead.
    Reattach(Attachment),
    /// The leader no longer hears from a node: detaches the node's waiting requests.
    DetachNode {
        /// The silent node.
        node: NodeId,
        /// Its newest incarnation that the leader knows. A newer one is left alone.
        incarnation: u64,
    },
    /// Removes expired leases, waits and records. Also carries cluster time into the log.
    Expire,
    /// Settles what every node must agree on about the cluster. Only the first counts.
    Bootstrap {
        /// Shown before each resource: `<GlobalPrefix>:<IdentityId>:<Key>`.
        global_prefix: String,
        /// The first members, up to [`crate::limits::MEMBERS_MAX`].
        founders: BTreeSet<NodeId>,
    },
    /// Records what a member says about itself and, at first contact, its disk.
    RecordMember(MemberReport),
    /// Adds a configured API key to the built-in licence of an identity, which is created with the
    /// first.
    AddApiKey {
        /// The hash of the API key.
        hash: KeyHash,
        /// The identity whose locks it opens.
        identity: IdentityId,
    },
    /// Creates a licence.
    CreateLicence(CreateLicence),
    /// Revokes a licence permanently. Its API keys are refused, and their waits end.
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
    /// Deletes an API key of a licence. It is refused, and its waits end.
    DeleteApiKey {
        /// The hash of the licence key.
        licence: KeyHash,
        /// The hash of the API key.
        hash: KeyHash,
    },
    /// The same for the operator, who has the keys' numbers only. Also for built-in licences.
    DeleteApiKeyById {
        /// The licence that the key belongs to.
        licence: LicenceId,
        /// The API key to delete.
        key: KeyId,
    },
    /// Continues a wait whose ticket expired while its node was silent, at the end of the queue.
    Resume(Resume),
    /// Adds a node that joins, under an id that no node ever had.
    AddMember(AddMember),
    /// Changes what a member is to be. The leader then changes the voters.
    ChangeMember(ChangeMember),
    /// Removes a member that is leaving and gets the log no more. Its id is refused from then on.
    RemoveMember(NodeId),
    /// Raises the level of the cluster, if every member knows that level.
    RaiseLevel(ClusterVersion),
    /// Changes the name, the limit or the expiry of a licence. Its keys and its usage stay.
    UpdateLicence(UpdateLicence),
    /// Writes into the audit log what someone is about to change.
    BeginAudit(AuditEntry),
    /// Adds the outcome.
    EndAudit {
        /// The event.
        event: AuditId,
        /// See [`crate::audit::AuditEvent::outcome`].
        outcome: AuditText,
    },
    /// Ends the grant of someone else.
    ForceRelease(ForceRelease),
    /// Ends the wait of someone else.
    EvictWaiter(EvictWaiter),
    /// Opens a session, keeps it alive, or ends it.
    Session(Box<SessionCommand>),
    /// Keeps the next id for the node that will join with a token, so that its certificate can be made before.
    ReserveNode {
        /// The number of the join token.
        token: u64,
    },
    /// Changes the number of permits that a semaphore has.
    SetLimit(SetLimit),
    /// The keep-alives that a node has collected, each with its API key: at most
    /// [`crate::limits::KEEP_ALIVES_PER_ENTRY_MAX`]. Each is decided as if it came alone.
    KeepSessions(Vec<(KeyId, SessionId)>),
}

impl Action {
    /// A word for logs.
    pub fn name(&self) -> &'static str {
        match self {
            Action::Acquire(_) => "acquire",
            Action::Extend(_) => "extend",
            Action::Release(_) => "release",
            Action::Abandon(_) => "abandon",
            Action::Reattach(_) => "reattach",
            Action::DetachNode { .. } => "detach-node",
            Action::Expire => "expire",
            Action::Bootstrap { .. } => "bootstrap",
            Action::RecordMember(_) => "record-member",
            Action::AddApiKey { .. } => "add-api-key",
            Action::CreateLicence(_) => "create-licence",
            Action::RevokeLicence(_) => "revoke-licence",
            Action::CreateApiKey { .. } => "create-api-key",
            Action::DeleteApiKey { .. } | Action::DeleteApiKeyById { .. } => "delete-api-key",
            Action::Resume(_) => "resume",
            Action::AddMember(_) => "add-member",
            Action::ChangeMember(_) => "change-member",
            Action::RemoveMember(_) => "remove-member",
            Action::RaiseLevel(_) => "raise-level",
            Action::UpdateLicence(_) => "update-licence",
            Action::BeginAudit(_) => "begin-audit",
            Action::EndAudit { .. } => "end-audit",
            Action::ForceRelease(_) => "force-release",
            Action::EvictWaiter(_) => "evict-waiter",
            Action::ReserveNode { .. } => "reserve-node",
            Action::Session(_) | Action::KeepSessions(_) => "session",
            Action::SetLimit(_) => "set-limit",
        }
    }

    /// The acquire in it, if it is one or continues one.
    pub fn as_acquire(&self) -> Option<&Acquire> {
        match self {
            Action::Acquire(acquire) | Action::Resume(Resume { acquire, .. }) => Some(acquire),
            _ => None,
        }
    }
}

/// See [`Action::Acquire`]. Values outside their bounds are clamped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acquire {
    /// The API key. It decides the identity.
    pub caller: KeyId,
    /// The requested locks, within the identity of the API key.
    pub claim: Claim,
    /// The client's name for this acquisition (`uuid` in the API).
    pub holder: Holder,
    /// Retries that polling would make in the window, up to [`crate::limits::RETRY_ATTEMPTS_MAX`].
    /// For metering only.
    pub retry_attempts: u32,
    /// The longest wait, up to [`crate::limits::WINDOW_MS_MAX`]; 0 never waits.
    pub window_ms: u64,
    /// Whether the client relies on the order of the queue. Shown, and otherwise without effect:
    /// every queue is served in order.
    pub fifo: bool,
    /// `None` if the client does not name the operation.
    pub idempotency: Option<Idempotency>,
}

/// See [`Action::Resume`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Resume {
    /// The first request, with its whole window and all its retries.
    pub acquire: Acquire,
    /// How much of the window has passed.
    pub waited_ms: u64,
    /// What was charged so far: at least the first attempt.
    pub attempts: u32,
}

/// See [`Action::Extend`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Extend {
    /// The API key. It decides the identity.
    pub caller: KeyId,
    /// Any one key of the claim, or exactly all of its keys.
    pub keys: LockKeys,
    /// Must have the lock.
    pub holder: Holder,
    /// Added to the current expiry: 1 to [`crate::limits::LEASE_MS_MAX`].
    pub extend_by_ms: u64,
    /// `None` if the client does not name the operation.
    pub idempotency: Option<Idempotency>,
}

/// See [`Action::Release`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Release {
    /// The API key. It decides the identity.
    pub caller: KeyId,
    /// Any one key of the claim, or exactly all of its keys.
    pub keys: LockKeys,
    /// Must have the lock, or wait for it.
    pub holder: Holder,
    /// `None` if the client does not name the operation.
    pub idempotency: Option<Idempotency>,
}

/// See [`Action::ForceRelease`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForceRelease {
    /// The API key, which needs [`crate::key_terms::Permission::Force`] and works in its own identity. `None` for the
    /// operator.
    pub caller: Option<KeyId>,
    /// The lock.
    pub resource: Resource,
    /// The grant to end. A later grant of the same lock stays.
    pub fencing_token: u64,
    /// Told to the former holder.
    pub reason: Reason,
}

/// See [`Action::EvictWaiter`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EvictWaiter {
    /// As in [`ForceRelease`].
    pub caller: Option<KeyId>,
    /// The lock.
    pub resource: Resource,
    /// The ticket of the waiter.
    pub ticket: u64,
}

/// See [`Action::SetLimit`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetLimit {
    /// As in [`ForceRelease`].
    pub caller: Option<KeyId>,
    /// The semaphore. It need not be in use.
    pub resource: Resource,
    /// 1 to [`crate::limits::PERMITS_MAX`]; other values are clamped. Counts in place of the limits that requests name,
    /// until [`crate::limits::PINNED_LIMIT_MS`] after the last use.
    pub limit: u32,
}

/// See [`Action::CreateLicence`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateLicence {
    /// The operator's name for it. Need not be unique.
    pub name: LicenceName,
    /// The identity whose locks its API keys can use. Several licences may share one.
    pub identity: IdentityId,
    /// The hash of the licence key.
    pub key: KeyHash,
    /// Attempts in one period, up to [`crate::limits::ALLOWANCE_MAX`]; `None` is unlimited.
    pub limit: Option<u64>,
    /// How often the quota is renewed.
    pub period: Period,
    /// When it expires, in wall-clock ms since 1970.
    pub expires_ms: Option<u64>,
}

/// See [`Action::UpdateLicence`]. A field that is `None` stays as it is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[allow(clippy::option_option, reason = "unchanged, removed, or a value")]
pub struct UpdateLicence {
    /// The licence. Built-in ones can be updated too.
    pub licence: LicenceId,
    /// As in [`CreateLicence`].
    pub name: Option<LicenceName>,
    /// As in [`CreateLicence`]. At or below the present usage, it refuses every further acquire.
    pub limit: Option<Option<u64>>,
    /// As in [`CreateLicence`]. A later date renews an expired licence; one that has passed expires
    /// it at once.
    pub expires_ms: Option<Option<u64>>,
}

/// The link between one acquire and its wait or grant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attachment {
    /// The acquire.
    pub operation: OpId,
    /// The lock that it asked for.
    pub resource: Resource,
    /// The holder that it asked for.
    pub holder: Holder,
}

// Commands are moved several times on their way to the table. Larger copies take a slower path.
const _: () = assert!(size_of::<Action>() <= 256);
