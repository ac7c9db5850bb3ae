//! Detects a stalled disk. `leader::step_down` then transfers the leadership.
//!
//! A leader can commit with its followers' disks alone, so nothing else notices its stall. But it
//! cannot record a follower's restart or a vote, and the cluster would stop at the next such event.

use std::sync::Arc;
use std::time::Duration;

use evermind_storage::log::LogStore;
use tokio::time::sleep;

use crate::node::membership::peer_disks::PeerDisks;
use crate::node::shared::Leadership;

/// The interval at which pending writes are sampled. With [`CHECKS_MAX`], it defines a stall.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The disk counts as stalled if a sync stays pending for this many checks (3 s). Counting checks
/// instead of time avoids a false alarm after the process was suspended.
const CHECKS_MAX: u32 = 6;

/// Keeps [`Leadership::disk_stalled`] up to date. Sleeps while nothing is written.
pub(crate) async fn run(leadership: Arc<Leadership>, log: LogStore, peer_disks: Arc<PeerDisks>) {
    let mut log_write = PendingWrite::default();
    let mut peers_write = PendingWrite::default();
    loop {
        if log_write.id.is_none() && peers_write.id.is_none() {
            tokio::select! {
                biased;
                () = log.write_queued() => {}
                () = peer_disks.write_began.notified() => {}
            }
        }
        sleep(CHECK_INTERVAL).await;
        log_write.observe(log.pending_write());
        peers_write.observe(peer_disks.pending_write());
        // Replacing a file takes two syncs: one of the file, and one of its directory.
        let is_stalled = log_write.is_stalled(1) || peers_write.is_stalled(2);
        if is_stalled == leadership.is_disk_stalled() {
            continue;
        }
        leadership.disk_stalled.send_replace(is_stalled);
        if is_stalled {
            tracing::error!(
                "the disk is stalled: a write to the data directory has not completed for 3 s, so this node \
                 rejects requests and cannot be the leader; hint: check the volume, and whether its file system is frozen"
            );
        } else {
            tracing::info!("the disk is no longer stalled");
        }
    }
}

#[derive(Default)]
struct PendingWrite {
    id: Option<u64>,
    /// Number of consecutive stall checks that found the same write still pending.
    checks: u32,
}

impl PendingWrite {
    fn observe(&mut self, id: Option<u64>) {
        let is_same = id.is_some() && id == self.id;
        self.checks = if is_same {
            self.checks.saturating_add(1)
        } else {
            0
        };
        self.id = id;
    }

    fn is_stalled(&self, syncs: u32) -> bool {
        self.checks >= syncs * CHECKS_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stalls(ids: impl IntoIterator<Item = Option<u64>>) -> bool {
        let mut write = PendingWrite::default();
        for id in ids {
            write.observe(id);
        }
        write.is_stalled(1)
    }

    #[test]
    fn only_a_write_that_stays_pending_is_a_stall() {
        assert!(stalls([Some(1); 7]));
        assert!(!stalls([Some(1); 6]));
        assert!(!stalls([None; 20]), "an idle disk");
        assert!(!stalls((0..20).map(Some)), "a busy disk");
        assert!(
            !stalls([Some(1); 7].into_iter().chain([Some(2)])),
            "recovered"
        );
    }
}
