//! Wakes the leader's loop when an applied entry adds an earlier deadline.
//!
//! The loop sleeps until the next deadline. Meanwhile another thread applies entries, and each may
//! add a lease that expires sooner. Waking the loop for every entry would be too expensive, so the
//! applying side wakes it only if the new deadline is before the end of its sleep.
//!
//! Each side writes one value and then reads the other side's:
//!
//! | the loop | the applying side |
//! | --- | --- |
//! | writes its wake-up time | writes the next deadline |
//! | reads the next deadline again | reads the loop's wake-up time |
//!
//! A fence between the write and the read prevents both from reading the old value (Dekker's
//! pattern). So the loop either sees the new deadline or is woken. `raft/loom` checks every
//! interleaving.

use std::pin::pin;

use futures_util::future::{Either, select};

use super::sync::{AtomicU64, Notify, Ordering, fence};

const NEVER: u64 = u64::MAX;

/// Wakes the leader's expiry loop when an applied entry adds a lease or wait that expires before
/// the loop would wake up. Times are in cluster time, in ms.
pub(crate) struct DeadlineWaker {
    next_ms: AtomicU64,
    /// The cluster time (ms) at which the leader's expiry loop will wake up; 0 while it is awake.
    asleep_until_ms: AtomicU64,
    wake: Notify,
}

impl DeadlineWaker {
    pub(crate) fn new(next_ms: Option<u64>) -> Self {
        Self {
            next_ms: AtomicU64::new(next_ms.unwrap_or(NEVER)),
            asleep_until_ms: AtomicU64::new(0),
            wake: Notify::new(),
        }
    }

    /// Returns the cluster time (ms) of the next lease or wait expiry; `u64::MAX` if there is none.
    pub(crate) fn next_ms(&self) -> u64 {
        self.next_ms.load(Ordering::Relaxed)
    }

    /// Sets the time of the next expiry, and wakes the leader's loop if it would sleep past it.
    pub(crate) fn set_next(&self, next_ms: Option<u64>) {
        let next_ms = next_ms.unwrap_or(NEVER);
        self.next_ms.store(next_ms, Ordering::Relaxed);
        fence(Ordering::SeqCst);
        if next_ms < self.asleep_until_ms.load(Ordering::Relaxed) {
            self.wake.notify_one();
        }
    }

    pub(crate) fn wake(&self) {
        self.wake.notify_one();
    }

    /// Sleeps until the future `end` completes, [`wake`](Self::wake) is called, or a new expiry is
    /// scheduled before `until_ms`. Returns the output of `end` if it completed. Does not sleep if
    /// the next expiry has changed since the caller read it as `known_ms`.
    pub(crate) async fn sleep<T>(
        &self,
        known_ms: u64,
        until_ms: u64,
        end: impl Future<Output = T>,
    ) -> Option<T> {
        self.asleep_until_ms.store(until_ms, Ordering::Relaxed);
        fence(Ordering::SeqCst);
        let ended = if self.next_ms() == known_ms {
            match select(pin!(end), pin!(self.wake.notified())).await {
                Either::Left((value, _)) => Some(value),
                Either::Right(_) => None,
            }
        } else {
            None
        };
        self.asleep_until_ms.store(0, Ordering::Relaxed);
        ended
    }
}
