//! Triggers a snapshot and log compaction when the log has grown.

use std::sync::Arc;
use std::time::Duration;

use evermind_storage::log::LogStore;
use evermind_storage::state_machine::SnapshotStore;
use openraft::async_runtime::WatchReceiver as _;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::node::config::LogKept;
use crate::node::consensus::Raft;
use crate::peer::PeerClient;

/// The pause between two checks of the log's size, so that the task does not wake for every entry.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the index up to which the log must be purged, so that at most `covered_bytes` are left up
/// to the index `covered`.
fn purge_index(covered: u64, covered_bytes: u64, bytes_since: impl Fn(u64) -> u64) -> Option<u64> {
    let bytes_max = bytes_since(covered) + covered_bytes;
    let mut kept = covered;
    while kept > 0 && bytes_since(covered - kept) > bytes_max {
        kept /= 2;
    }
    (kept < covered).then_some(covered - kept)
}

/// Requests a snapshot when the log written since the last snapshot exceeds both `kept.bytes` and
/// that snapshot's size. openraft then purges the log.
///
/// openraft postpones a purge while a follower is still being sent the entries, however slow that
/// follower is. Once the log exceeds its bound, such a follower is sent the snapshot instead.
pub(crate) async fn run(
    mut applied: watch::Receiver<u64>,
    raft: Raft,
    log: LogStore,
    snapshots: Arc<SnapshotStore>,
    peers: PeerClient,
    kept: LogKept,
) {
    loop {
        applied.mark_unchanged();
        let (covered, snapshot_bytes) = snapshots.current().map_or((0, 0), |snapshot| {
            let last = snapshot.snapshot_meta().last_log_id;
            (last.map_or(0, |log_id| log_id.index), snapshot.len())
        });
        let uncovered_bytes_max = kept.bytes.max(snapshot_bytes);
        // openraft purges only up to the snapshot that it knows, which may still be the previous one.
        let known = raft.metrics().borrow_watched().snapshot;
        let purgeable = known.map_or(0, |log_id| log_id.index);
        let bytes_since = |index| log.bytes_since(index);
        if let Some(index) = purge_index(purgeable, kept.covered_bytes, bytes_since) {
            // The purge that openraft has scheduled by the number of entries may reach further.
            let index = index.max(purgeable.saturating_sub(kept.entries));
            if raft.trigger().purge_log(index).await.is_err() {
                return;
            }
            if log.bytes_since(0) > kept.covered_bytes.saturating_add(uncovered_bytes_max) {
                let replication = raft.metrics().borrow_watched().replication.clone();
                for (node, matched) in replication.into_iter().flatten() {
                    if matched.is_none_or(|log_id| log_id.index < index) {
                        peers.abort_append_stream(node);
                    }
                }
            }
        }
        let is_due = log.bytes_since(covered) > uncovered_bytes_max;
        // openraft silently ignores a request while it builds a snapshot, so each check repeats it.
        if is_due && raft.trigger().snapshot().await.is_err() {
            return;
        }
        sleep(CHECK_INTERVAL).await;
        // Without new entries there is nothing new to cover.
        if !is_due && applied.changed().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_large_entries_are_purged_early() {
        assert_eq!(
            purge_index(8_000, 64 << 20, |index| (9_000 - index) * 100),
            None
        );
        assert_eq!(
            purge_index(8_000, 64 << 20, |index| (9_000 - index) << 15),
            Some(6_000)
        );
    }
}
