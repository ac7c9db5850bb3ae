//! The outcomes of commands.

use serde::{Deserialize, Serialize};

use crate::ids::{AuditId, KeyId, LicenceId, NodeId, OpId, SessionId};
use crate::names::{Holder, Owner, Reason, Resource};

/// The outcome of a command, and the entry that decided it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decision {
    /// The log index of the entry. For a repeated operation: of the first one.
    pub log_index: u64,
    /// The outcome.
    pub outcome: Outcome,
}

/// The outcome of a command. A refusal is an outcome, not an error.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The client holds the lock.
    Granted(Granted),
    /// The client waits in the queue; an [`Event::WaitEnded`] will follow.
    Queued,
    /// The lease was extended.
    Extended {
        /// The fencing token of the grant. It stays the same.
        fencing_token: u64,
        /// What is left of the lease, in cluster ms from this entry.
        expires_in_ms: u64,
    },
    /// The lock was released, or the wait ended.
    Released,
    /// The command was refused; see [`Refusal`].
    Refused(Refusal),
    /// A command of the cluster itself was carried out.
    Done,
    /// A late duplicate of an operation that was answered long ago, or of an older incarnation.
    /// Nothing changed, and no client waits for this.
    Stale,
    /// The licence was created.
    LicenceCreated(LicenceId),
    /// The API key was created.
    ApiKeyCreated(KeyId),
    /// The node is a member under this id.
    MemberAdded(NodeId),
    /// The audit log has the event.
    Audited(AuditId),
    /// The lock was released by force. It was held by this owner.
    ForceReleased(Option<Owner>),
    /// The node that joins with the token will have this id.
    NodeReserved(NodeId),
    /// The session is open.
    SessionOpen {
        /// How long it lasts without another sign of life, in cluster ms from this entry.
        expires_in_ms: u64,
    },
    /// The semaphore has the limit.
    LimitSet {
        /// The permits in use when the limit changed. They can exceed a lowered limit.
        permits: u64,
    },
    /// For each keep-alive, in order: how long its session lasts, as in [`Outcome::SessionOpen`].
    SessionsKept(Vec<Result<u64, Refusal>>),
    /// The same request has opened a session before, and that is still open.
    SessionOpenedBefore {
        /// The session, in place of the one that the command names.
        id: SessionId,
        /// As in [`Outcome::SessionOpen`].
        expires_in_ms: u64,
    },
}

/// See [`Outcome::Granted`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Granted {
    /// The holder. Differs from the request's only if that left out its uuid and repeats an earlier
    /// one.
    pub holder: Holder,
    /// Higher than that of every earlier grant.
    pub fencing_token: u64,
    /// What is left of the lease, in cluster ms from this entry.
    pub expires_in_ms: u64,
    /// Cluster ms from this request's own first entry to the grant; 0 if the holder had the lock
    /// already.
    pub waited_ms: u64,
    /// The attempts that polling would have taken.
    pub attempts: u32,
}

/// Why a command was refused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    /// Another holder has the lock.
    LockHeld {
        /// Why the request does not wait (any longer).
        reason: HeldReason,
        /// The attempts that polling would have taken.
        attempts: u32,
        /// The current grant, if there is one.
        current: Option<CurrentGrant>,
    },
    /// Another holder has the lock, and this one does not wait for it.
    NotOwner,
    /// The lock is not held.
    LockNotFound,
    /// More than [`crate::limits::LEASE_MS_MAX`] would be left after the extension.
    ExtendPastLimit {
        /// What is left now, in ms.
        left_ms: u64,
    },
    /// The API key is unknown or deleted.
    Unauthorized,
    /// A bound of [`crate::limits`] is reached.
    LimitReached(Limit),
    /// The idempotency key, or the number of the operation, was used with another request.
    IdempotencyMismatch,
    /// The client is unknown or forgotten. This request was not applied; an earlier try may have
    /// been.
    ClientExpired,
    /// The client has settled this operation, or has closed. It was not applied.
    OperationStale,
    /// The grant of the repeated operation has ended.
    GrantEnded {
        /// What the first request cost; 0 for an extend.
        attempts: u32,
    },
    /// The licence has expired or was revoked.
    LicenceInactive,
    /// No licence has this licence key.
    LicenceUnknown,
    /// No licence has this number.
    LicenceNotFound,
    /// The licence has no such API key.
    ApiKeyNotFound,
    /// The licence's quota is used up.
    QuotaExceeded {
        /// Attempts in one period.
        limit: u64,
        /// When the next period begins, in wall-clock ms since 1970; `None` if there is none.
        next_period_ms: Option<u64>,
    },
    /// The wait ended because its API key is no longer valid.
    KeyRevoked {
        /// Why it is not.
        reason: RevokeReason,
        /// The attempts that polling would have taken until then.
        attempts: u32,
    },
    /// The members of the cluster do not allow it.
    Member(MemberRefusal),
    /// The cluster was restored from a backup, and grants nothing yet: clients may still use locks that the
    /// backup does not know.
    Restoring {
        /// Until the first grant, in cluster ms.
        left_ms: u64,
    },
    /// The API key has expired.
    KeyExpired,
    /// The terms of the API key do not allow it.
    Forbidden(Missing),
    /// Someone else has released the lock by force, for this reason.
    ForceReleased(Reason),
    /// The grant to end by force has ended, and the lock was granted again with this fencing token.
    TokenMismatch(u64),
    /// No waiter has this ticket.
    WaiterNotFound,
    /// The resource is in use as a lock and not as a semaphore, or the other way round.
    KindMismatch,
    /// The semaphore has another number of permits, or fewer than the request asks for.
    LimitMismatch {
        /// How many it has.
        limit: u32,
        /// The attempts that polling would have taken, if the limit was lowered during a wait.
        attempts: u32,
    },
    /// The uuid holds the resource or waits for it on other terms.
    UuidInUse,
    /// The uuid has a shared lock and asks for an exclusive one. Two that do so would wait for each other.
    WouldDeadlock,
    /// There is no such session, or it is over.
    SessionNotFound {
        /// The attempts that polling would have taken, if the session ended during a wait.
        attempts: u32,
    },
    /// The lock lasts as long as its session: it has no lease to extend.
    SessionLock,
    /// The holder has had the resource for as long as it may.
    MaxHold {
        /// What is left of the lease, in ms.
        left_ms: u64,
        /// The longest that it could be extended by, in ms.
        extendable_ms: u64,
    },
}

/// What the terms of an API key lack: see [`crate::key_terms::KeyTerms`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Missing {
    /// The permission to acquire, extend and release.
    Acquire,
    /// The permission to look.
    Read,
    /// The lock is outside of the key's prefix.
    Prefix,
    /// The permission to end the grants and waits of others.
    Force,
}

/// Why the members of the cluster stay as they are.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberRefusal {
    /// No member has this id, or it is not leaving.
    Unknown(NodeId),
    /// No member would vote.
    LastVoter,
    /// As many nodes have joined with the token as may.
    TokenUsed,
    /// Requests of the node's clients still wait.
    HasWaits,
    /// The program of a member does not know the level.
    TooOld {
        /// The first such member.
        node: NodeId,
        /// The highest level that it knows.
        level: u8,
    },
}

/// Why an API key is no longer valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RevokeReason {
    /// The API key was deleted.
    KeyDeleted,
    /// The licence has expired or was revoked.
    LicenceInactive,
    /// The API key has expired.
    KeyExpired,
}

/// Why an acquire ended without the lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum HeldReason {
    /// The request does not wait.
    NoWait,
    /// The waiting window passed.
    WindowPassed,
    /// A release of the same holder ended the wait.
    ReleasedWhileWaiting,
    /// No client was connected for longer than [`crate::limits::DETACHED_MS`].
    Detached,
    /// Someone else has ended the wait.
    Evicted,
}

/// The grant of a lock, as other clients see it. Without the holder's uuid, which is the right to
/// release.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CurrentGrant {
    /// The fencing token of the grant.
    pub fencing_token: u64,
    /// What is left of the lease, in cluster ms.
    pub expires_in_ms: u64,
    /// How many wait in the queue.
    pub waiting: u64,
}

/// A bound of [`crate::limits`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Limit {
    /// [`crate::limits::WAITERS_PER_RESOURCE_MAX`]
    WaitersPerResource,
    /// [`crate::limits::WAITERS_PER_IDENTITY_MAX`]
    WaitersPerIdentity,
    /// [`crate::limits::LOCKS_PER_IDENTITY_MAX`]
    LocksPerIdentity,
    /// [`crate::limits::LOCKS_MAX`]
    Locks,
    /// [`crate::limits::ATTACHMENTS_PER_WAITER_MAX`]
    AttachmentsPerWaiter,
    /// [`crate::limits::IDEMPOTENCY_KEYS_MAX`]
    IdempotencyKeys,
    /// [`crate::limits::OPEN_OPERATIONS_MAX`]
    OpenOperations,
    /// [`crate::limits::API_KEYS_MAX`]
    ApiKeys,
    /// [`crate::limits::MEMBERS_MAX`]
    Members,
    /// [`crate::limits::LICENCES_MAX`]
    Licences,
    /// [`crate::limits::API_KEYS_PER_LICENCE_MAX`]
    ApiKeysPerLicence,
    /// [`crate::limits::IDEMPOTENCY_KEYS_PER_WAITER_MAX`]
    IdempotencyKeysPerWaiter,
    /// [`crate::limits::CLIENTS_MAX`] and [`crate::limits::CLIENTS_PER_IDENTITY_MAX`]
    Clients,
    /// [`crate::limits::CLIENT_OPERATIONS_MAX`]
    ClientOperations,
    /// [`crate::limits::DESCRIPTION_BYTES_MAX`] and [`crate::limits::DESCRIPTION_BYTES_PER_IDENTITY_MAX`]
    Descriptions,
    /// [`crate::limits::SESSIONS_MAX`] and [`crate::limits::SESSIONS_PER_IDENTITY_MAX`]
    Sessions,
    /// [`crate::limits::CLAIMS_PER_SESSION_MAX`]
    ClaimsPerSession,
    /// [`crate::limits::PINNED_LIMITS_MAX`] and [`crate::limits::PINNED_LIMITS_PER_IDENTITY_MAX`]
    PinnedLimits,
}

/// An effect of an entry on a request other than its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// The wait of a request ended.
    WaitEnded {
        /// The acquire.
        operation: OpId,
        /// The lock that it waited for.
        resource: Resource,
        /// Granted or refused.
        outcome: Outcome,
    },
    /// A request was detached because its node was considered dead. The wait continues.
    Detached {
        /// The acquire.
        operation: OpId,
    },
}
