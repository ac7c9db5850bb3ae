//! Runs list requests one at a time, round-robin by identity, so that no identity starves others.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use evermind_lock::names::IdentityId;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::api::NodeError;

const WAITING_MAX: usize = 16;

#[derive(Default)]
pub(crate) struct ListingQueue(Mutex<State>);

#[derive(Default)]
struct State {
    is_running: bool,
    waiting: HashMap<IdentityId, VecDeque<oneshot::Sender<ListingPermit>>>,
    order: VecDeque<IdentityId>,
}

/// Permission to run one list request. Dropping it admits the next request.
pub(crate) struct ListingPermit(Option<Arc<ListingQueue>>);

impl ListingQueue {
    /// Waits until this identity may run a list request.
    ///
    /// # Errors
    /// [`NodeError::TooManyListings`] if the identity already has [`WAITING_MAX`] queued.
    pub(crate) async fn acquire(
        self: &Arc<Self>,
        identity: &IdentityId,
    ) -> Result<ListingPermit, NodeError> {
        let waiting = {
            let mut state = self.0.lock();
            if !state.is_running {
                state.is_running = true;
                return Ok(ListingPermit(Some(Arc::clone(self))));
            }
            state.join(identity)?
        };
        waiting.await.map_err(|_| NodeError::Stopping)
    }

    /// Lets the next queued list request run, skipping requests whose clients have disconnected.
    fn release(self: &Arc<Self>) {
        loop {
            let Some(next) = self.0.lock().next() else {
                return;
            };
            match next.send(ListingPermit(Some(Arc::clone(self)))) {
                Ok(()) => return,
                // The client disconnected. Disarm the permit, or dropping it would release a second
                // time.
                Err(mut permit) => permit.0 = None,
            }
        }
    }
}

impl State {
    fn join(
        &mut self,
        identity: &IdentityId,
    ) -> Result<oneshot::Receiver<ListingPermit>, NodeError> {
        let (permit, waiting) = oneshot::channel();
        if let Some(own) = self.waiting.get_mut(identity) {
            own.retain(|permit| !permit.is_closed());
            if own.len() >= WAITING_MAX {
                return Err(NodeError::TooManyListings);
            }
            own.push_back(permit);
        } else {
            self.waiting.insert(identity.clone(), [permit].into());
            self.order.push_back(identity.clone());
        }
        Ok(waiting)
    }

    /// Dequeues the next request, or frees the permit if the queue is empty.
    fn next(&mut self) -> Option<oneshot::Sender<ListingPermit>> {
        while let Some(identity) = self.order.pop_front() {
            let Some(own) = self.waiting.get_mut(&identity) else {
                continue;
            };
            let permit = own.pop_front();
            if own.is_empty() {
                self.waiting.remove(&identity);
            } else {
                self.order.push_back(identity);
            }
            if permit.is_some() {
                return permit;
            }
        }
        self.is_running = false;
        None
    }
}

impl Drop for ListingPermit {
    fn drop(&mut self) {
        if let Some(queue) = self.0.take() {
            queue.release();
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    fn identity(name: &str) -> IdentityId {
        IdentityId::new(name).unwrap()
    }

    #[test]
    fn an_identity_with_many_listings_delays_another_by_one() {
        let queue = Arc::new(ListingQueue::default());
        let (noisy, quiet) = (identity("noisy"), identity("quiet"));
        let mut cx = Context::from_waker(Waker::noop());
        let mut first = pin!(queue.acquire(&noisy));
        let Poll::Ready(Ok(permit)) = first.as_mut().poll(&mut cx) else {
            panic!("no listing runs");
        };
        let mut many: Vec<_> = (0..WAITING_MAX)
            .map(|_| Box::pin(queue.acquire(&noisy)))
            .collect();
        for one in &mut many {
            assert!(one.as_mut().poll(&mut cx).is_pending());
        }
        let refused = pin!(queue.acquire(&noisy)).poll(&mut cx);
        assert!(matches!(
            refused,
            Poll::Ready(Err(NodeError::TooManyListings))
        ));
        let mut other = pin!(queue.acquire(&quiet));
        assert!(other.as_mut().poll(&mut cx).is_pending());
        drop(permit);
        let Poll::Ready(Ok(permit)) = many[0].as_mut().poll(&mut cx) else {
            panic!("the first that waits is next");
        };
        drop(permit);
        let Poll::Ready(Ok(permit)) = other.as_mut().poll(&mut cx) else {
            panic!("the other identity is next");
        };
        // A listing whose client disconnected is skipped.
        many.drain(..2);
        drop(permit);
        assert!(matches!(many[0].as_mut().poll(&mut cx), Poll::Ready(Ok(_))));
    }

    #[test]
    fn the_permit_is_free_again_after_the_last_listing() {
        let queue = Arc::new(ListingQueue::default());
        let mut cx = Context::from_waker(Waker::noop());
        for _ in 0..3 {
            let (one, other) = (identity("one"), identity("other"));
            let first = pin!(queue.acquire(&one)).poll(&mut cx);
            let mut gone = Box::pin(queue.acquire(&other));
            assert!(gone.as_mut().poll(&mut cx).is_pending());
            drop(gone);
            assert!(matches!(first, Poll::Ready(Ok(_))));
        }
        assert!(queue.0.lock().waiting.is_empty() && queue.0.lock().order.is_empty());
    }
}
