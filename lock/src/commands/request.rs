//! An acquire after authentication and deduplication.

use crate::command::{Acquire, Resume};
use crate::ids::OpId;
use crate::limits::{RETRY_ATTEMPTS_MAX, WINDOW_MS_MAX};
use crate::metering::Bill;
use crate::names::Resource;
use crate::outcome::{HeldReason, Refusal};
use crate::request::RequestId;
use crate::state::locks::waiter::{Waiter, WaitingRequest};
use crate::transition::Transition;

pub(super) struct Request<'a> {
    pub(super) operation: OpId,
    /// The acquire, with all values clamped to their limits.
    pub(super) acquire: &'a Acquire,
    /// The requested lock, or the first lock in key order of a multi-key request.
    pub(super) resource: Resource,
    pub(super) name: Option<RequestId>,
    pub(super) bill: Bill,
    pub(super) progress: Progress,
}

impl Request<'_> {
    pub(super) fn attached(&self, t: &Transition<'_>) -> WaitingRequest {
        WaitingRequest {
            operation: self.operation,
            caller: self.acquire.caller,
            since_ms: self.since_ms(t),
            generation: t.state.node_records.generation(self.operation.node),
            name: self.name.clone(),
        }
    }

    /// Builds a queue entry for this request. Its sequence number (`ticket`) is assigned later.
    #[inline]
    pub(super) fn waiter(&self, t: &Transition<'_>, lease_ms: u64) -> Waiter {
        let (acquire, claim) = (self.acquire, &self.acquire.claim);
        Waiter {
            holder: acquire.holder.clone(),
            licence: self.bill.licence,
            ticket: 0,
            joined_ms: self.since_ms(t),
            window_ms: acquire.window_ms,
            retry_attempts: acquire.retry_attempts,
            polled: 0,
            credit: self.bill.credit(),
            lease_ms,
            fifo: acquire.fifo,
            is_suspended: false,
            attached: vec![self.attached(t)].into(),
            detached: Vec::new().into(),
            ticket_expires_ms: None,
            request_ids: self.name.iter().cloned().collect(),
            options: claim.has_options().then(|| Box::new(claim.options.clone())),
        }
    }

    /// Refuses a request because the lock is held and the request cannot wait. Charges the quota as
    /// if the client had made its first attempt and every retry that the request allows.
    pub(super) fn refuse(&self, t: &mut Transition<'_>) -> Refusal {
        let attempts = self.bill.attempts(self.acquire.retry_attempts);
        t.charge(self.bill, attempts);
        let reason = if self.progress.is_resumed() {
            HeldReason::WindowPassed
        } else {
            HeldReason::NoWait
        };
        let keys = Some(&self.acquire.claim.options.keys);
        t.lock_held(&self.resource, keys, reason, attempts)
    }

    /// Returns the cluster time at which the request first began to wait. Resuming keeps this time.
    fn since_ms(&self, t: &Transition<'_>) -> u64 {
        t.now_ms().saturating_sub(self.progress.waited_ms)
    }
}

/// The time and the quota that an acquire used before its wait was interrupted. Zero if it is new.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Progress {
    pub(super) waited_ms: u64,
    /// The attempts already charged to the quota: at least 1 for a resumed acquire.
    pub(super) attempts: u32,
}

impl Progress {
    pub(super) fn of(resume: &Resume) -> Self {
        let window_ms = resume.acquire.window_ms.min(WINDOW_MS_MAX);
        let key_count = resume.acquire.claim.granted_count();
        Self {
            waited_ms: resume.waited_ms.min(window_ms),
            attempts: (resume.attempts).clamp(key_count, key_count * (1 + RETRY_ATTEMPTS_MAX)),
        }
    }

    pub(super) fn is_resumed(self) -> bool {
        self.attempts > 0
    }
}
