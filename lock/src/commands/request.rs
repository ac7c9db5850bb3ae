//! An acquire whose client is known.

use crate::command::{Acquire, ClaimTerms, Details};
use crate::ids::OpId;
use crate::limits::{LEASE_MS_MAX, RETRY_ATTEMPTS_MAX, WINDOW_MS_MAX};
use crate::names::{Holder, Resource};
use crate::outcome::HeldReason;
use crate::request::RequestId;
use crate::state::accounts::Caller;
use crate::state::locks::queue::WaitingRequest;
use crate::transition::Transition;

/// The request.
pub(super) struct Request {
    pub(super) operation: OpId,
    pub(super) caller: Caller,
    pub(super) resource: Resource,
    pub(super) holder: Holder,
    pub(super) name: Option<RequestId>,
    /// Kept if it becomes a holder or a waiter.
    pub(super) details: Option<Box<Details>>,
    /// Attempts that were charged when the same acquire came before.
    pub(super) credit: u32,
    pub(super) progress: Progress,
}

impl Request {
    /// What it asks for beyond a lock of its own with a lease.
    pub(super) fn claim(&self) -> ClaimTerms {
        let details = self.details.as_ref();
        details.map_or_else(ClaimTerms::default, |details| details.terms.clone())
    }

    /// The request as its waiter lists it.
    pub(super) fn attached(&self, t: &Transition<'_>) -> WaitingRequest {
        WaitingRequest {
            operation: self.operation,
            caller: self.caller.key,
            since_ms: self.progress.since_ms(t.now_ms()),
            generation: t.state.node_records.generation(self.operation.node),
            name: self.name.clone(),
        }
    }
}

/// The lease and the waiting window that an acquire asks for, within the bounds.
#[derive(Debug, Clone, Copy)]
pub(super) struct Terms {
    pub(super) lease_ms: u64,
    pub(super) window_ms: u64,
    pub(super) retry_attempts: u32,
    pub(super) fifo: bool,
}

impl Terms {
    pub(super) fn of(acquire: &Acquire) -> Self {
        Self {
            lease_ms: acquire.lease_ms.clamp(1, LEASE_MS_MAX),
            window_ms: acquire.window_ms.min(WINDOW_MS_MAX),
            retry_attempts: acquire.retry_attempts.min(RETRY_ATTEMPTS_MAX),
            fifo: acquire.fifo,
        }
    }
}

/// How far a resumed acquire had come before. Zero for all others.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Progress {
    pub(super) waited_ms: u64,
    /// Attempts that it was charged for: at least 1 if it is resumed.
    pub(super) attempts: u32,
}

impl Progress {
    pub(super) fn is_resumed(self) -> bool {
        self.attempts > 0
    }

    /// Why a held lock is refused at once.
    pub(super) fn refusal_reason(self) -> HeldReason {
        if self.is_resumed() {
            HeldReason::WindowPassed
        } else {
            HeldReason::NoWait
        }
    }

    /// When the wait began, as if it had never been interrupted.
    pub(super) fn since_ms(self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.waited_ms)
    }
}
