//! Tracks whether the node may send the head of a response before it has the outcome.

use std::sync::Arc;

use evermind_raft::api::AcceptedAt;
use parking_lot::Mutex;

/// The extension of a request that has `Prefer: respond-async`.
#[derive(Clone)]
pub(crate) struct Acceptance(Arc<Mutex<State>>);

/// The reason for an early head.
#[derive(Clone, Copy)]
pub(crate) enum Accepted {
    /// The leader has checked and ordered the releases. It checked the first one in this state.
    Releases(AcceptedAt),
    /// The acquire has joined the queue of its lock.
    Wait,
}

struct State {
    /// The number of operations that the node has yet to accept.
    missing: usize,
    first: Option<Accepted>,
}

impl Acceptance {
    /// Expects one operation.
    pub(crate) fn new() -> Self {
        let state = State {
            missing: 1,
            first: None,
        };
        Self(Arc::new(Mutex::new(state)))
    }

    /// Expects the `count` releases of a batch instead.
    pub(crate) fn expect(&self, count: usize) {
        self.0.lock().missing = count;
    }

    pub(crate) fn accept_one(&self, accepted: Accepted) {
        let mut state = self.0.lock();
        state.missing -= 1;
        state.first.get_or_insert(accepted);
    }

    /// Once all operations are accepted, returns the acceptance of the first one.
    pub(crate) fn complete(&self) -> Option<Accepted> {
        let state = self.0.lock();
        state.first.filter(|_| state.missing == 0)
    }
}
