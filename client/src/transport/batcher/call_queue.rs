//! The queue of calls that may share a request, and the rule for when that request is sent.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// While this many requests are in flight, further calls wait and share the next request.
const IN_FLIGHT_MAX: usize = 4;
/// A request of this age no longer counts as in flight, so it holds no call back. Its node may be
/// frozen or far away, or the request may be waiting for a lock.
const STALLED_AFTER: Duration = Duration::from_millis(10);
/// The maximum number of scheduler turns for which a request waits for calls that are ready to run.
const TURNS_MAX: usize = 4;

/// A queue of calls of type `T` to one node. While the queue is not empty, it has one [`Drain`].
pub(super) struct CallQueue<T> {
    state: Mutex<State<T>>,
    requests: Arc<Requests>,
}

struct State<T> {
    calls: VecDeque<T>,
    has_drain: bool,
}

#[derive(Default)]
struct Requests {
    /// The start times of the requests that count as in flight, oldest first.
    started: Mutex<Vec<Instant>>,
    finished: Notify,
}

impl<T> CallQueue<T> {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::new(State {
                calls: VecDeque::new(),
                has_drain: false,
            }),
            requests: Arc::default(),
        })
    }

    /// Queues a call. Returns a drain, which the caller must run, unless the queue has one already.
    pub(super) fn push(self: &Arc<Self>, call: T) -> Option<Drain<T>> {
        let mut state = self.state.lock();
        state.calls.push_back(call);
        let has_drain = std::mem::replace(&mut state.has_drain, true);
        (!has_drain).then(|| Drain(Some(Arc::clone(self))))
    }

    fn len(&self) -> usize {
        self.state.lock().calls.len()
    }
}

impl Requests {
    /// Returns the time at which the oldest request stalls, or `None` if there is room for another.
    fn full_until(&self) -> Option<Instant> {
        let now = Instant::now();
        let mut started = self.started.lock();
        started.retain(|at| now < *at + STALLED_AFTER);
        (started.len() >= IN_FLIGHT_MAX).then(|| started[0] + STALLED_AFTER)
    }
}

/// The right to take calls from a queue, until the queue is empty.
pub(super) struct Drain<T>(Option<Arc<CallQueue<T>>>);

impl<T> Drain<T> {
    /// Waits until the next request is due, and lets `take` remove its calls from the queue.
    /// Returns `None` once the queue has been emptied.
    pub(super) async fn next<R>(
        &mut self,
        take: impl FnOnce(&mut VecDeque<T>) -> R,
    ) -> Option<(R, Slot)> {
        let queue = self.0.as_ref()?;
        while let Some(until) = queue.requests.full_until() {
            let _ = timeout_at(until, queue.requests.finished.notified()).await;
        }
        // Let the tasks that are ready make their calls, such as the callers of the last batch.
        for _ in 0..TURNS_MAX {
            let before = queue.len();
            tokio::task::yield_now().await;
            if queue.len() == before {
                break;
            }
        }
        let slot = Slot {
            requests: Arc::clone(&queue.requests),
            started: Instant::now(),
        };
        queue.requests.started.lock().push(slot.started);
        let mut state = queue.state.lock();
        let taken = take(&mut state.calls);
        if state.calls.is_empty() {
            state.has_drain = false;
            drop(state);
            self.0 = None;
        }
        Some((taken, slot))
    }
}

impl<T> Drop for Drain<T> {
    /// Drops the queued calls if the runtime shuts down, so that another runtime can use the queue.
    fn drop(&mut self) {
        if let Some(queue) = &self.0 {
            let mut state = queue.state.lock();
            state.calls.clear();
            state.has_drain = false;
        }
    }
}

/// Counts one request as in flight, until it is dropped or the request has stalled.
pub(super) struct Slot {
    requests: Arc<Requests>,
    started: Instant,
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut started = self.requests.started.lock();
        if let Some(at) = started.iter().position(|at| *at == self.started) {
            started.remove(at);
            self.requests.finished.notify_one();
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;

    #[tokio::test]
    async fn calls_wait_for_a_full_queue_only_until_a_request_has_stalled() {
        let queue = CallQueue::new();
        let start = Instant::now();
        let mut slots = Vec::new();
        for call in 0..IN_FLIGHT_MAX {
            slots.push(queue.push(call).unwrap().next(std::mem::take).await);
        }
        let mut drain = queue.push(7).unwrap();
        assert!(queue.push(8).is_none());
        assert_eq!(drain.next(std::mem::take).await.unwrap().0, [7, 8]);
        assert!(start.elapsed() >= STALLED_AFTER);
        assert!(drain.next(std::mem::take).await.is_none());
        slots.clear();
        assert!(queue.requests.started.lock().is_empty());
    }

    #[test]
    fn a_queue_gets_a_new_drain_if_its_drain_is_dropped() {
        let queue = CallQueue::new();
        drop(queue.push(1));
        assert_eq!(queue.len(), 0);
        assert!(queue.push(2).is_some());
    }
}
