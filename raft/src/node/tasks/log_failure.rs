//! Stops the node when its log fails.

use std::sync::Arc;

use evermind_storage::log::LogStore;

use crate::node::shared::{Shutdown, StopReason};

/// Waits for a log write to fail, then stops the node.
pub(crate) async fn run(shutdown: Arc<Shutdown>, log: LogStore) {
    let failure = log.failed().await;
    shutdown.request(StopReason::Log(failure));
}
