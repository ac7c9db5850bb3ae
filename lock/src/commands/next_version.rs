//! The new action and the changed rule of cluster version 6, which only tests have.

use crate::cluster_version::CLUSTER_VERSION_6;
use crate::state::State;

pub(super) fn skip_token(state: &mut State) {
    state.locks.skip_tokens(state.locks.next_token() + 1);
}

/// Skips a fencing token from cluster version 6 on, whatever the outcome of the release.
pub(super) fn before_release(state: &mut State) {
    if state.cluster.settings().cluster_version >= CLUSTER_VERSION_6 {
        skip_token(state);
    }
}
