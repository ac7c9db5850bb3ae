//! One waiter in a queue, with its requests.

use serde::{Deserialize, Serialize};

use crate::claim::{ClaimOptions, LockMode, NO_OPTIONS};
use crate::collections::CowVec;
use crate::description::Description;
use crate::ids::{KeyId, LicenceId, OpId, SessionId};
use crate::key_set::KeySet;
use crate::lock_event::AcquireParams;
use crate::metering::{Bill, retries};
use crate::names::{Holder, Resource, text_digest};
use crate::request::RequestId;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WaitingRequest {
    pub(crate) operation: OpId,
    pub(crate) caller: KeyId,
    /// The cluster time at which this request began to wait, in ms.
    pub(crate) since_ms: u64,
    /// The node's count of failures and restarts when this request was added. The request counts as
    /// disconnected once the node's count is higher.
    pub(crate) generation: u64,
    /// The deduplication id, if the client sent one.
    pub(crate) name: Option<RequestId>,
}

/// One holder id's entry in a wait queue, with all requests that wait under that id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Waiter {
    pub(crate) holder: Holder,
    /// The licence whose quota is charged. The first try is charged when the waiter joins the
    /// queue, and the retries when it leaves.
    pub(crate) licence: LicenceId,
    /// The queue sequence number: unique in the cluster, and increasing in order of arrival.
    pub(crate) ticket: u64,
    /// The cluster time at which the waiter joined the queue, in ms. The quota charge for waiting
    /// is calculated from this time.
    pub(crate) joined_ms: u64,
    /// The time from `joined_ms` to the newest request's timeout, in ms.
    pub(crate) window_ms: u64,
    /// The number of retries that the newest request asked for. The server queues the request
    /// instead of retrying, but charges the quota as if these retries took place.
    pub(crate) retry_attempts: u32,
    /// The number of retries already counted for billing when the newest request joined this queue
    /// entry. A wait is billed as if the client had retried instead of waiting.
    pub(crate) polled: u32,
    /// The retry attempts paid for before the waiter joined the queue, which are not charged again.
    pub(crate) credit: u32,
    /// The lease that the newest request asked for, in ms.
    pub(crate) lease_ms: u64,
    pub(crate) fifo: bool,
    /// True for a multi-key waiter that all its queues skip, because one of its keys is frozen.
    pub(crate) is_suspended: bool,
    /// The connected requests, oldest first.
    pub(crate) attached: CowVec<WaitingRequest>,
    /// Requests whose node was considered dead. They can return with
    /// [`crate::command::Action::Reattach`].
    pub(crate) detached: CowVec<WaitingRequest>,
    /// The cluster time after which a disconnected waiter is removed; `None` while it is connected.
    pub(crate) ticket_expires_ms: Option<u64>,
    /// The deduplication keys of this entry's requests, including disconnected ones.
    pub(crate) request_ids: Vec<RequestId>,
    /// The acquire options; `None` for a plain exclusive lease.
    pub(crate) options: Option<Box<ClaimOptions>>,
}

impl Waiter {
    #[inline]
    pub(crate) fn options(&self) -> &ClaimOptions {
        self.options.as_deref().unwrap_or(&NO_OPTIONS)
    }

    pub(crate) fn mode(&self) -> LockMode {
        self.options().mode
    }

    pub(crate) fn session(&self) -> Option<SessionId> {
        self.options.as_ref()?.session
    }

    /// Returns the keys in whose queues the waiter is; `None` for a single key.
    pub(crate) fn keys(&self) -> Option<&KeySet> {
        self.options.as_ref()?.keys.set()
    }

    /// Returns the keys that are granted together; `None` for a single key or a pool.
    pub(crate) fn granted_keys(&self) -> Option<&KeySet> {
        self.options.as_ref()?.keys.all()
    }

    pub(crate) fn pool(&self) -> Option<&KeySet> {
        self.options.as_ref()?.keys.pool()
    }

    pub(crate) fn key_count(&self) -> u32 {
        self.keys().map_or(1, KeySet::count)
    }

    /// Returns the licence to charge for this waiter and the amount already paid. That amount
    /// includes the acquire's first attempt, which is charged on joining the queue.
    pub(crate) fn bill(&self) -> Bill {
        let key_count = self.granted_keys().map_or(1, KeySet::count);
        Bill {
            licence: self.licence,
            key_count,
            paid: key_count.saturating_add(self.credit),
        }
    }

    /// Returns `true` if `resource` is the waiter's only key, or the first of its keys.
    pub(crate) fn leads(&self, resource: &Resource) -> bool {
        self.keys().is_none_or(|keys| keys.is_led_by(resource))
    }

    /// Returns `true` if granting this waiter can raise the number of leases. This is the case for
    /// shared, semaphore and multi-key waiters.
    pub(crate) fn adds_lease(&self) -> bool {
        self.mode() != LockMode::Exclusive || self.keys().is_some()
    }

    pub(crate) fn params(&self, description: Option<&Description>) -> AcquireParams {
        let owner = description.and_then(|description| description.owner.as_ref());
        let ms = |ms| u32::try_from(ms).unwrap_or(u32::MAX);
        AcquireParams {
            since_ms: self.joined_ms,
            lease_ms: self.session().map_or(ms(self.lease_ms), |_| 0),
            window_ms: ms(self.window_ms),
            retry_attempts: self.retry_attempts,
            fifo: self.fifo,
            is_shared: self.mode() != LockMode::Exclusive,
            is_several: self.keys().is_some(),
            is_pool: self.pool().is_some(),
            is_frozen: false,
            caller: owner.map_or_else(|| self.holder.digest(), |owner| text_digest(owner.as_str())),
        }
    }

    /// Returns the cluster time after which the wait times out, in ms.
    pub(crate) fn ends_ms(&self) -> u64 {
        self.joined_ms.saturating_add(self.window_ms)
    }

    /// Returns the wait's timeout and, if it is disconnected, the time at which it is removed.
    pub(super) fn deadlines(&self) -> (u64, Option<u64>) {
        (self.ends_ms(), self.ticket_expires_ms)
    }

    /// Returns the connected requests, then the disconnected requests that may still reconnect.
    pub(crate) fn requests(&self) -> impl Iterator<Item = &WaitingRequest> {
        self.attached.iter().chain(&self.detached)
    }

    /// Returns the attempts to charge to the quota for waiting until `now_ms`.
    pub(crate) fn attempts(&self, now_ms: u64) -> u32 {
        self.bill().attempts(self.polls(now_ms))
    }

    /// Returns the number of retries to bill for waiting until `now_ms`. A wait is billed as if the
    /// client had made its retries at even intervals until the timeout.
    pub(crate) fn polls(&self, now_ms: u64) -> u32 {
        let waited_ms = now_ms.saturating_sub(self.joined_ms);
        retries(waited_ms, self.retry_attempts, self.window_ms).max(self.polled)
    }

    /// Times out the wait immediately, so that no further attempts are billed.
    pub(super) fn end_now(&mut self, now_ms: u64) {
        self.polled = self.polls(now_ms);
        self.retry_attempts = self.polled;
        // Deadlines are inclusive, so the deadline must be before `now_ms`.
        let end_ms = now_ms.saturating_sub(1);
        self.joined_ms = self.joined_ms.min(end_ms);
        self.window_ms = end_ms - self.joined_ms;
    }

    /// Returns the number of attempts to charge to the licence's quota if this wait times out.
    pub(crate) fn attempts_max(&self) -> u32 {
        self.bill().attempts(self.retry_attempts.max(self.polled))
    }
}
