//! Requests checkpoints of the lock table.

use std::sync::Arc;
use std::time::Duration;

use evermind_lock::table::LockTable;
use evermind_storage::state_machine::{CheckpointTask, StateMachineHandle};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::sleep;

/// The shared handle of the task that writes checkpoints; `None` after shutdown.
pub(crate) type SharedCheckpoints = Arc<Mutex<Option<CheckpointTask>>>;

/// The shortest interval between two checkpoints, so that many changes share one write.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(1);

/// The checkpoint interval grows by 1 s per this many changed records, to batch writes under load.
const RECORDS_PER_PERIOD: usize = 1_024;

/// Number of changed records at which the checkpoint interval is capped (16 s), to bound memory.
const RECORDS_MAX: usize = 16 * RECORDS_PER_PERIOD;

/// Number of entries that only carry the time, after which a checkpoint is written anyway.
const TICKS_MAX: u64 = 3_600;

/// Periodically requests a checkpoint of the lock table. Sleeps while the checkpoint is up to date.
pub(crate) async fn run(
    mut applied: watch::Receiver<u64>,
    table: StateMachineHandle,
    checkpoints: SharedCheckpoints,
) {
    loop {
        let covered = *applied.borrow_and_update();
        if let Some(checkpoints) = &*checkpoints.lock() {
            checkpoints.tick();
        }
        for periods in 1.. {
            sleep(CHECKPOINT_INTERVAL).await;
            let changed = table.read(LockTable::changed_records);
            if changed <= periods * RECORDS_PER_PERIOD || changed >= RECORDS_MAX {
                break;
            }
        }
        let is_complete = checkpoints
            .lock()
            .as_ref()
            .is_none_or(CheckpointTask::is_settled);
        while is_complete
            && table.last_change() <= covered
            && *applied.borrow() < covered + TICKS_MAX
        {
            if applied.changed().await.is_err() {
                return;
            }
        }
    }
}
