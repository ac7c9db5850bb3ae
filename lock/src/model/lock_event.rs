//! What happens to locks, for those who watch them and for statistics.

use crate::claim::LockMode;
use crate::description::Description;
use crate::names::Resource;
use crate::outcome::{HeldReason, RevokeReason};

/// One change of a lock or of its queue. Every node has the same ones, in the same order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LockEvent {
    /// The lock. With [`LockChange::SessionEnded`]: [`Resource::of_identity`].
    pub resource: Resource,
    /// What happened.
    pub change: LockChange,
    /// When, in cluster ms.
    pub at_ms: u64,
    /// What the client says about itself, and how it shares the resource. Boxed, as most events have none.
    pub details: Option<Box<(Description, LockMode)>>,
    /// The settings of the request. All 0 where the change is not that of a request to acquire.
    pub asked: AcquireParams,
}

/// The settings of an acquire, as its wait has them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct AcquireParams {
    /// When it began to wait, or was granted the lock at once, in cluster ms.
    pub since_ms: u64,
    /// 0 if the lock lasts as long as its session.
    pub lease_ms: u32,
    /// Of all its requests together.
    pub window_ms: u32,
    /// How often it would have tried again in the window.
    pub retry_attempts: u32,
    /// Whether nobody may pass it.
    pub fifo: bool,
    /// Whether others can hold the lock at the same time.
    pub is_shared: bool,
    /// Whether it is for several keys at once.
    pub is_several: bool,
    /// A digest of its owner, or else of its uuid. A retry after a refusal has the same. Not comparable between nodes.
    pub caller: u32,
}

impl LockEvent {
    /// What the client says about itself.
    pub fn description(&self) -> Option<&Description> {
        self.details.as_ref().map(|details| &details.0)
    }

    /// How the client shares the resource.
    pub fn mode(&self) -> LockMode {
        let details = self.details.as_ref();
        details.map_or(LockMode::Exclusive, |details| details.1)
    }
}

/// See [`LockEvent`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LockChange {
    /// A client holds the lock, with this fencing token. If it waited, with this ticket.
    Granted(u64, Option<u64>),
    /// The grant with this fencing token was released by its client, or because the client disconnected before it got the response.
    Released(u64),
    /// Its lease has ended.
    Expired(u64),
    /// Someone else released it.
    ForceReleased(u64),
    /// A client waits for the lock, with this ticket.
    Queued(u64),
    /// The wait with this ticket has ended without the lock.
    WaitEnded(u64, WaitEnd),
    /// The lease of the grant with this fencing token was extended.
    Extended(u64),
    /// A session is over, and all its grants and waits have had their events.
    SessionEnded {
        /// Whether its client closed it. Otherwise it has expired.
        is_closed: bool,
    },
    /// Neither the holder nor the queue has changed. Only for statistics.
    Used(LockUse),
}

/// What a client did with a lock that changed neither its holder nor its queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LockUse {
    /// It asked for the lock while it was held, and did not wait.
    RefusedAtOnce,
    /// It wanted to extend or release a grant that had ended.
    CameTooLate,
}

/// Why a wait ended without the lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WaitEnd {
    /// The refusal that its client gets.
    Refused(HeldReason),
    /// Its API key is no longer valid.
    KeyRevoked(RevokeReason),
    /// Its session is over.
    SessionEnded,
    /// It was for more permits than the semaphore has since then.
    LimitLowered,
}
