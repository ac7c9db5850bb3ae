//! Lock events, for watchers and statistics.

use serde::{Deserialize, Serialize};

use crate::claim::LockMode;
use crate::description::Description;
use crate::freeze::FreezeView;
use crate::ids::KeyId;
pub use crate::job_outcome::JobOutcome;
use crate::names::{Owner, Reason, Resource};
use crate::outcome::{HeldReason, RevokeReason};

/// A change to a lock or its queue. All nodes emit the same events in the same order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LockEvent {
    /// The lock that changed. For the event of a session or a freeze, a placeholder with an empty key.
    pub resource: Resource,
    /// The kind of change.
    pub change: LockChange,
    /// The cluster time of the change, in ms.
    pub at_ms: u64,
    /// The time for which the lock was held, in ms. Set on events that end a grant.
    pub held_ms: Option<u64>,
    /// The client or the freeze that the event concerns. `None` for an unlabelled exclusive lock.
    pub details: Option<Box<EventDetails>>,
    /// The acquire's parameters. All zero if the event does not concern an acquire request.
    pub asked: AcquireParams,
    /// The outcome that the holder reported. Only on [`LockChange::Released`],
    /// [`LockChange::ReleaseDeferred`] and [`LockChange::Finished`].
    pub outcome: Option<JobOutcome>,
    /// The API key of the request. Only on [`LockChange::Queued`] and [`LockChange::Granted`], from
    /// cluster version 6.
    pub api_key: Option<KeyId>,
}

/// The caller and the reason of a forced release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forced {
    /// The name of the caller.
    pub by: Owner,
    /// The reason that was given; `None` for the forced close of a session, which takes none.
    pub reason: Option<Reason>,
}

impl Forced {
    /// Returns the name and the reason, if there is one.
    pub fn texts(&self) -> impl Iterator<Item = &str> {
        std::iter::once(self.by.as_str()).chain(self.reason.as_ref().map(Reason::as_str))
    }
}

/// The parts of a [`LockEvent`] that most events lack.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EventDetails {
    /// The client's owner label, metadata and lock mode.
    Client(Description, LockMode),
    /// The labels and the lock mode of a force-released client, and the cause.
    Forced(Description, LockMode, Forced),
    /// The freeze, as of the event.
    Freeze(FreezeView),
    /// The name of the caller that admitted a waiter.
    Admission(Owner),
}

/// The parameters of an acquire, for statistics.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "independent options")]
pub struct AcquireParams {
    /// The cluster time in ms at which the wait began, or at which the lock was granted at once.
    pub since_ms: u64,
    /// The lease in ms, saturating; 0 if the lock lasts as long as a session.
    pub lease_ms: u32,
    /// The maximum wait in ms. If several requests share one queue entry, the wait is measured from
    /// the creation of the entry until the newest request times out.
    pub window_ms: u32,
    /// The request's retry count. A wait is billed as if the client had retried instead of waiting.
    pub retry_attempts: u32,
    /// True if the request requires strict FIFO order.
    pub fifo: bool,
    /// True if others can hold the lock at the same time.
    pub is_shared: bool,
    /// True for a multi-key request or a pool.
    pub is_several: bool,
    /// True if the request is for any one member of a pool.
    pub is_pool: bool,
    /// True if the lock was frozen at the time of the event.
    pub is_frozen: bool,
    /// A hash of the owner label (or of the holder id if there is no label), used to recognise a
    /// client's retries. Hashes computed on different nodes cannot be compared.
    pub caller: u32,
}

impl LockEvent {
    /// Returns the client's owner label and metadata.
    pub fn description(&self) -> Option<&Description> {
        match self.details.as_deref()? {
            EventDetails::Client(description, _) | EventDetails::Forced(description, ..) => {
                Some(description)
            }
            EventDetails::Freeze(_) | EventDetails::Admission(_) => None,
        }
    }

    /// Returns the client's lock mode.
    pub fn mode(&self) -> LockMode {
        match self.details.as_deref() {
            Some(EventDetails::Client(_, mode) | EventDetails::Forced(_, mode, _)) => *mode,
            Some(EventDetails::Freeze(_) | EventDetails::Admission(_)) | None => {
                LockMode::Exclusive
            }
        }
    }

    /// Returns the freeze of a [`LockChange::Frozen`] or [`LockChange::Unfrozen`].
    pub fn freeze(&self) -> Option<&FreezeView> {
        match self.details.as_deref()? {
            EventDetails::Freeze(freeze) => Some(freeze),
            _ => None,
        }
    }

    /// Returns the name of the caller that caused a [`LockChange::Admitted`].
    pub fn admitted_by(&self) -> Option<&Owner> {
        match self.details.as_deref()? {
            EventDetails::Admission(name) => Some(name),
            _ => None,
        }
    }

    /// Returns the cause of a [`LockChange::ForceReleased`], from cluster version 6.
    pub fn forced(&self) -> Option<&Forced> {
        match self.details.as_deref()? {
            EventDetails::Forced(.., forced) => Some(forced),
            _ => None,
        }
    }

    /// Returns the time that the request has spent in the queue, in ms, if the event ends a wait.
    pub fn waited_ms(&self) -> Option<u64> {
        matches!(
            self.change,
            LockChange::WaitEnded(..) | LockChange::Granted(_, Some(_))
        )
        .then(|| self.at_ms.saturating_sub(self.asked.since_ms))
    }
}

/// The kind of a [`LockEvent`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LockChange {
    /// The lock was granted. Contains the fencing token, and the queue ticket if the client waited.
    Granted(u64, Option<u64>),
    /// The grant with this fencing token was released by its client, or because the client
    /// disconnected before it got the response.
    Released(u64),
    /// The grant with this fencing token expired.
    Expired(u64),
    /// The grant with this fencing token was force-released.
    ForceReleased(u64),
    /// A client joined the wait queue. Contains its ticket (queue sequence number).
    Queued(u64),
    /// The waiter with this queue ticket left the queue without getting the lock.
    WaitEnded(u64, WaitEnd),
    /// The lease of the grant with this fencing token was extended.
    Extended(u64),
    /// A session expired or was closed. Emitted after the events for all its locks and waits.
    SessionEnded(SessionEnd),
    /// A lock delay, or the closed time after a forced release, has ended. Contains the fencing token of
    /// the grant that caused it.
    DelayEnded(u64),
    /// The exclusive grant with this fencing token became a shared one.
    Downgraded(u64),
    /// The semaphore's limit was set to this number of permits.
    LimitChanged(u32),
    /// A request changed neither the holders nor the queue. Used only for statistics.
    Used(LockUse),
    /// The grant with this fencing token was released with a delay, after which it ends as
    /// `Released`. Used only for the history.
    ReleaseDeferred(u64),
    /// A freeze was added or changed: see [`LockEvent::freeze`].
    Frozen,
    /// A freeze ended: see [`LockEvent::freeze`].
    Unfrozen(FreezeEnd),
    /// The grant with this fencing token, earlier in the same entry, was made by an admission: see
    /// [`LockEvent::admitted_by`]. Used only for the history.
    Admitted(u64),
    /// Work under the grant with this fencing token has reported its outcome, and the lock is not
    /// free: after a [`Self::ReleaseDeferred`], or at the end of a stage. From cluster version 6.
    Finished(u64),
}

/// The reason why a freeze ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FreezeEnd {
    /// A client removed it.
    Removed,
    /// Its time was up.
    Expired,
}

/// A request that changed neither the holders nor the queue of a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LockUse {
    /// An acquire found the lock held, and did not wait.
    RefusedAtOnce,
    /// An extend or a release named a grant that no longer exists.
    CameTooLate,
}

/// The reason why an acquire finished without a grant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum WaitEnd {
    /// The request was refused for this reason.
    Refused(HeldReason),
    /// The API key became invalid.
    KeyRevoked(RevokeReason),
    /// The session expired or was closed.
    SessionEnded,
    /// The semaphore's limit was lowered below the requested permits.
    LimitLowered,
    /// The request was for a pool, and got another member.
    OtherMember,
}

/// The reason why a session ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SessionEnd {
    /// No keep-alive arrived within the session's TTL.
    Expired,
    /// The session's client closed it.
    Closed,
    /// An operator or an API key with the `force` permission closed the session.
    ForceClosed,
}
