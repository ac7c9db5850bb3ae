//! Warns when the disk is almost full.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use evermind_api::Gauges;
use evermind_storage::disk::{Disk as _, RealDisk};
use tokio::time::{MissedTickBehavior, interval};

/// Free disk space below which a warning is logged. It leaves room for the log, which grows 16 MiB
/// at a time, and for a new snapshot, which is written before the previous one is deleted.
const LOW_BYTES: u64 = 1 << 30;

/// The interval at which free space is measured, and so the longest delay of a warning.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// While disk space is low, the warning is repeated after this many checks.
const WARN_INTERVAL_CHECKS: u32 = 120;

/// Logs warnings while the data directory has less than 1 GiB free. Never returns.
pub(crate) async fn watch(data_dir: PathBuf, gauges: Arc<Gauges>) {
    let mut checks = interval(CHECK_INTERVAL);
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut low_for = 0;
    loop {
        checks.tick().await;
        let path = data_dir.clone();
        // A network file system may block.
        let free = tokio::task::spawn_blocking(move || RealDisk.free_bytes(&path)).await;
        let Ok(Some(free_bytes)) = free else { continue };
        gauges.set_disk_free(free_bytes);
        if free_bytes >= LOW_BYTES {
            if low_for > 0 {
                tracing::info!(free_bytes, "disk space is sufficient again");
            }
            low_for = 0;
            continue;
        }
        if low_for % WARN_INTERVAL_CHECKS == 0 {
            tracing::warn!(
                free_bytes,
                data_dir = %data_dir.display(),
                "the disk is almost full: free some space, or writes will wait once the log cannot grow"
            );
        }
        low_for += 1;
    }
}
