//! The deduplication record of an operation.

use serde::{Deserialize, Serialize};

use crate::ids::SessionId;
use crate::names::{Holder, IdentityId, Resource};
use crate::outcome::Refusal;
use crate::request::{ClientKey, DedupId, OperationKind, RequestId};

/// The deduplication record of an operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DedupRecord {
    /// A digest of the request.
    pub(super) fingerprint: [u8; 16],
    pub(super) state: RequestState,
}

/// The state of a deduplicated operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum RequestState {
    /// The acquire still waits. Its waiter lists the request.
    Open {
        resource: Resource,
        holder: Holder,
    },
    Done(Answer),
    /// The acquire was granted, and its client disconnected before it was answered. A retry
    /// acquires the lock again, and is not charged twice.
    Paid {
        attempts: u32,
    },
}

/// The answer to an operation, as far as it is needed to answer a repeated one. The repeated one
/// names the lock itself: its fingerprint covers the key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Answer {
    Granted {
        /// The uuid of the original request. A retry without a uuid gets a different generated one.
        holder: Holder,
        fencing_token: u64,
        attempts: u32,
    },
    Extended {
        fencing_token: u64,
    },
    Released,
    Refused(Refusal),
    /// Since cluster version 2.
    SessionOpened(SessionId),
}

impl Answer {
    /// Returns `true` if a retry gets this answer. A refusal that tried nothing is not kept: a
    /// retry may succeed.
    pub(super) fn is_final(&self) -> bool {
        !matches!(
            self,
            Answer::Refused(
                Refusal::Unauthorized
                    | Refusal::LicenceInactive
                    | Refusal::QuotaExceeded { .. }
                    | Refusal::LimitReached(_)
                    | Refusal::IdempotencyMismatch
                    | Refusal::ClientExpired
                    | Refusal::OperationStale
                    | Refusal::Restoring { .. }
                    | Refusal::KindMismatch
                    | Refusal::LimitMismatch { .. }
                    | Refusal::UuidInUse
                    | Refusal::WouldDeadlock
                    | Refusal::MaxHold { .. }
                    | Refusal::SessionNotFound { .. }
                    | Refusal::SessionLock
            )
        )
    }
}

/// The result of a deduplication lookup.
pub(crate) enum Lookup {
    /// The first request. `None` if it could not be recognised again.
    New(Option<RequestSlot>),
    /// An acquire that still waits, for this resource and holder. Its waiter lists it by this name.
    Open(Resource, Holder, RequestId),
    Answered(Answer),
}

/// The state of a kept request, for one with the same fingerprint.
pub(super) enum Found {
    Open(Resource, Holder),
    Answered(Answer),
    /// To be acquired again, with this credit.
    Paid(u32),
}

/// The slot for a record that is written once the operation is decided.
pub(crate) struct RequestSlot {
    pub(super) at: SlotAt,
    pub(super) fingerprint: [u8; 16],
    /// Attempts that the same acquire was charged for before its grant was released.
    pub(crate) credit: u32,
}

impl RequestSlot {
    /// The name by which a waiter or a grant lists the request.
    pub(crate) fn name(&self) -> RequestId {
        match &self.at {
            SlotAt::Key(id) => id.request(),
            SlotAt::Client {
                client, sequence, ..
            } => RequestId::Client(client.client, *sequence),
        }
    }
}

pub(super) enum SlotAt {
    Key(DedupId),
    Client {
        client: ClientKey,
        sequence: u64,
        closes: bool,
    },
}

impl DedupRecord {
    /// Returns `true` if the acquire still waits.
    pub(crate) fn is_open(&self) -> bool {
        self.open().is_some()
    }

    /// The resource and the holder that an open acquire waits for.
    pub(crate) fn open(&self) -> Option<(&Resource, &Holder)> {
        match &self.state {
            RequestState::Open { resource, holder } => Some((resource, holder)),
            _ => None,
        }
    }

    /// Returns the stored state for a retry, if the fingerprint matches.
    pub(super) fn look_up(&self, fingerprint: [u8; 16]) -> Result<Found, Refusal> {
        if self.fingerprint != fingerprint {
            return Err(Refusal::IdempotencyMismatch);
        }
        Ok(match self.state.clone() {
            RequestState::Open { resource, holder } => Found::Open(resource, holder),
            RequestState::Done(answer) => Found::Answered(answer),
            RequestState::Paid { attempts } => Found::Paid(attempts),
        })
    }

    /// Returns `true` if operations of this kind have such an answer.
    pub(super) fn fits(&self, operation: OperationKind) -> bool {
        match &self.state {
            RequestState::Open { .. } | RequestState::Paid { .. } => {
                operation == OperationKind::Acquire
            }
            RequestState::Done(Answer::Granted { .. }) => operation == OperationKind::Acquire,
            RequestState::Done(Answer::Extended { .. }) => operation == OperationKind::Extend,
            RequestState::Done(Answer::Released) => operation == OperationKind::Release,
            RequestState::Done(Answer::SessionOpened(_)) => operation == OperationKind::OpenSession,
            RequestState::Done(Answer::Refused(_)) => true,
        }
    }

    /// Returns the attempts charged to an acquire, if it was granted with this token.
    pub(super) fn granted_with(&self, token: u64) -> Option<u32> {
        match self.state {
            RequestState::Done(Answer::Granted {
                fencing_token,
                attempts,
                ..
            }) if fencing_token == token => Some(attempts),
            _ => None,
        }
    }

    /// Shares the identity's text instead of keeping a copy.
    pub(crate) fn share_identity(&mut self, identity: &IdentityId) {
        if let RequestState::Open { resource, .. } = &mut self.state
            && resource.identity == *identity
        {
            resource.identity = identity.clone();
        }
    }
}
