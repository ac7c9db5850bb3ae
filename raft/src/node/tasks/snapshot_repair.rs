//! Replaces this node's snapshot if it was damaged after it was written.
//!
//! The receiver of a snapshot verifies it, but openraft would send the same file again for ever.

use std::sync::Arc;
use std::sync::atomic::Ordering;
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
        let verified = snapshot.verify().await;
        let took = began.elapsed();
        if verified.is_err() {
            // On a full disk, another node must lead until there is room for a snapshot.
            while !files.repair_snapshot().await {
                directory.is_snapshot_damaged.store(true, Ordering::Relaxed);
                sleep(PAUSE_MIN).await;
            }
            directory
                .is_snapshot_damaged
                .store(false, Ordering::Relaxed);
        }
        // Verifying a large file takes at most 10 % of the time.
        sleep(PAUSE_MIN.max(9 * took)).await;
    }
}
