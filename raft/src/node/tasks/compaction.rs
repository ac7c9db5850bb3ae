//! Triggers a snapshot and log compaction when the log has grown.

use std::sync::Arc;
use std::time::Duration;

use evermind_storage::log::LogStore;
use evermind_storage::state_machine::SnapshotStore;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::node::consensus::Raft;

const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Time after which a snapshot is requested again if the previous request produced none.
const RETRY_AFTER: Duration = Duration::from_mins(1);

/// Requests a snapshot when the log written since the last snapshot exceeds both `log_bytes_kept`
/// and that snapshot's size. openraft then purges the log.
pub(crate) async fn run(
    mut applied: watch::Receiver<u64>,
    raft: Raft,
    log: LogStore,
    snapshots: Arc<SnapshotStore>,
    log_bytes_kept: u64,
) {
    let mut requested: Option<(u64, Instant)> = None;
    loop {
        applied.mark_unchanged();
        let (covered, snapshot_bytes) = snapshots.current().map_or((0, 0), |snapshot| {
            let last = snapshot.snapshot_meta().last_log_id;
            (last.map_or(0, |log_id| log_id.index), snapshot.len())
        });
        let is_due = log.bytes_since(covered) > log_bytes_kept.max(snapshot_bytes);
        let is_requested =
            requested.is_some_and(|(after, at)| after == covered && at.elapsed() < RETRY_AFTER);
        if is_due && !is_requested {
            requested = Some((covered, Instant::now()));
            if raft.trigger().snapshot().await.is_err() {
                return;
            }
        }
        sleep(CHECK_EVERY).await;
        // Without new entries there is nothing new to cover.
        if !is_due && applied.changed().await.is_err() {
            return;
        }
    }
}
