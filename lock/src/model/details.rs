//! The details that the response to an acquire shows in addition to its outcome.
//!
//! Outcomes are stored for deduplication, on every node. Details are never stored: only the node
//! that responds reads them, with [`crate::table::LockTable::acquire_details`].

use crate::description::Description;
use crate::freeze::FreezeView;
use crate::names::{Key, Owner};
use crate::outcome::{Decision, Outcome};
use crate::view::WaiterView;

/// The outcome of a command, with everything else that its response needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DetailedDecision {
    /// The index of the deciding log entry. For a duplicate, the index of the original entry.
    pub log_index: u64,
    /// The result of applying the command.
    pub outcome: Outcome,
    /// The details of an acquire; `None` if the request and the outcome are sufficient.
    pub details: Option<Box<AcquireDetails>>,
}

impl Decision {
    /// Adds the details for the response.
    pub fn with_details(self, details: Option<Box<AcquireDetails>>) -> DetailedDecision {
        DetailedDecision {
            log_index: self.log_index,
            outcome: self.outcome,
            details,
        }
    }
}

/// The state of a lock just after an acquire was granted or refused.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AcquireDetails {
    /// The semaphore's limit, if an administrator has overridden the limits in requests.
    pub pinned_limit: Option<u32>,
    /// The terms of the grant, if the acquire was granted.
    pub terms: Option<GrantTerms>,
    /// The holder or waiter that caused the refusal, if the lock was not available.
    pub blocker: Option<Blocker>,
    /// The freeze of a requested key that ends last, if the lock was not available.
    pub freeze: Option<FreezeView>,
}

/// The terms that a grant actually has. The first request with a uuid sets them, so they can differ
/// from the terms of a later request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GrantTerms {
    /// The owner label.
    pub owner: Option<Owner>,
    /// True if the grant was requested with strict FIFO order.
    pub fifo: bool,
    /// The first fencing token issued since the lock was last free. A protected resource should
    /// reject lower tokens.
    pub fence_from: u64,
}

/// The cause of a [`crate::outcome::Refusal::LockHeld`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Blocker {
    /// Another client has a grant.
    Holder {
        /// The requested key that the other client holds.
        key: Key,
        /// The holder's owner label and metadata, if it has any.
        description: Option<Description>,
        /// The remaining lock delay in ms, if the holder's lease has expired.
        delay_ms: Option<u64>,
    },
    /// The lock is free, but is reserved for a multi-key request that waits for its other locks.
    Reservation {
        /// The requested key that is reserved.
        key: Key,
        /// The multi-key request.
        waiter: WaiterView,
    },
}
