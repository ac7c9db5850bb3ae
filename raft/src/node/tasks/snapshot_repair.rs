//! Replaces this node's snapshot if it was damaged after it was written.
//!
//! The receiver of a snapshot verifies it, but openraft would send the same file again for ever.

use std::sync::Arc;
use std::time::Duration;

use evermind_storage::rescue::FileWatch;
use evermind_storage::state_machine::SnapshotStore;
use tokio::time::{Instant, sleep};

use crate::node::shared::PeerDirectory;

/// Minimum interval between snapshot verifications. Each failed snapshot transfer requests a
/// verification, and transfers can fail ten times a second.
const PAUSE_MIN: Duration = Duration::from_secs(5);

/// Verifies the snapshot after each failed transfer. Runs until the node stops.
pub(crate) async fn run(
    directory: Arc<PeerDirectory>,
    files: FileWatch,
    snapshots: Arc<SnapshotStore>,
) {
    loop {
        directory.snapshot_failed.notified().await;
        let Some(snapshot) = snapshots.current() else {
            continue;
        };
        let began = Instant::now();
        if snapshot.verify().await.is_err() {
            files.repair_snapshot().await;
        }
        // Verifying a large file takes at most 10 % of the time.
        sleep(PAUSE_MIN.max(9 * began.elapsed())).await;
    }
}
