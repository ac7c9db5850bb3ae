//! Tracks whether the node has accepted all releases of a request.

use std::sync::Arc;

use evermind_raft::api::AcceptedAt;
use parking_lot::Mutex;

/// The extension of a request that has `Prefer: respond-async`.
#[derive(Clone)]
pub(crate) struct Acceptance(Arc<Mutex<State>>);

struct State {
    /// The number of releases that the node has yet to accept.
    missing: usize,
    first: Option<AcceptedAt>,
}

impl Acceptance {
    /// Expects one release.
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

    pub(crate) fn accept_one(&self, at: AcceptedAt) {
        let mut state = self.0.lock();
        state.missing -= 1;
        state.first.get_or_insert(at);
    }

    /// Once all releases are accepted, returns the state at which the first one was.
    pub(crate) fn complete(&self) -> Option<AcceptedAt> {
        let state = self.0.lock();
        state.first.filter(|_| state.missing == 0)
    }
}
