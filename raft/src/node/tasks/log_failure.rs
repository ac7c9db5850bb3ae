//! Stops the node when its log fails.

use std::sync::Arc;

use evermind_storage::log::LogStore;

use crate::node::shared::shutdown::StopReason;
use crate::node::state::NodeState;

/// Waits for a log write to fail, then stops the node.
pub(crate) async fn run(state: Arc<NodeState>, log: LogStore) {
    let failure = log.failed().await;
    state.shutdown.request(StopReason::Log(failure));
}
