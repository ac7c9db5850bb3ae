//! Replaces this node's snapshot if it was damaged after it was written.
//!
//! The receiver of a snapshot verifies it, but openraft would send the same file again for ever.

use std::sync::Arc;
use std::time::Duration;

use evermind_storage::state_machine::SnapshotStore;
use tokio::time::{Instant, sleep};

use crate::node::consensus::Raft;
use crate::node::shared::PeerDirectory;

/// Minimum interval between snapshot verifications. Each failed snapshot transfer requests a
/// verification, and transfers can fail ten times a second.
const PAUSE_MIN: Duration = Duration::from_secs(5);

/// Verifies the snapshot after each failed transfer. Runs until consensus stops.
pub(crate) async fn run(directory: Arc<PeerDirectory>, raft: Raft, snapshots: Arc<SnapshotStore>) {
    loop {
        directory.snapshot_failed.notified().await;
        let Some(snapshot) = snapshots.current() else {
            continue;
        };
        let began = Instant::now();
        if let Err(error) = snapshot.verify().await {
            tracing::error!(
                path = %snapshot.path().display(), %error,
                "the snapshot is damaged, building another; hint: check the disk of this node"
            );
            if raft.trigger().snapshot().await.is_err() {
                return;
            }
        }
        // Verifying a large file takes at most 10 % of the time.
        sleep(PAUSE_MIN.max(9 * began.elapsed())).await;
    }
}
