//! Runs a [`Checkpointer`] in the background.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};

use tokio::sync::oneshot;

use super::checkpointer::{CheckpointStep, Checkpointer};
use crate::blocking::{BlockingExecutor, Signal};

const RUN: u8 = 0;
/// Shutdown mode: write a final checkpoint, then stop.
const FINISH: u8 = 1;
/// Shutdown mode: stop without a final checkpoint.
const ABANDON: u8 = 2;

/// A running [`Checkpointer`]. Dropping it stops the work without a final checkpoint.
pub struct CheckpointTask {
    control: Arc<Control>,
    ended: Option<oneshot::Receiver<()>>,
}

#[derive(Default)]
struct Control {
    signal: Arc<Signal>,
    mode: AtomicU8,
    requested: AtomicU64,
    /// The number of requests that the stored checkpoint satisfies.
    satisfied: AtomicU64,
}

impl CheckpointTask {
    /// Starts the checkpointer in the background.
    pub fn start(checkpointer: Checkpointer, executor: &dyn BlockingExecutor) -> Self {
        let control = Arc::<Control>::default();
        let (end, ended) = oneshot::channel();
        let mut working = Some((checkpointer, end));
        let shared = Arc::clone(&control);
        let mut previous = CheckpointStep::Unchanged;
        let step = move || {
            let request = shared.requested.load(Ordering::Acquire);
            let mode = shared.mode.load(Ordering::Acquire);
            if let Some((checkpointer, _)) = &mut working
                && mode != ABANDON
            {
                match checkpointer.step() {
                    Ok(step) => {
                        if is_current(previous, step) {
                            shared.satisfied.store(request, Ordering::Release);
                        }
                        log_disk_full(previous, step);
                        previous = step;
                    }
                    // The snapshot and the log have the whole state, so the node continues.
                    Err(error) => {
                        tracing::error!(%error, "a checkpoint has failed: there are no further checkpoints until the next start, which uses the snapshot and the log; hint: check the disk");
                    }
                }
            }
            if mode == RUN {
                return ControlFlow::Continue(());
            }
            if let Some((checkpointer, end)) = working.take() {
                // Close the store before the waiting caller continues.
                drop(checkpointer);
                let _ = end.send(());
            }
            ControlFlow::Break(())
        };
        executor.run_on_signal("checkpoint", Arc::clone(&control.signal), Box::new(step));
        Self {
            control,
            ended: Some(ended),
        }
    }

    /// Requests a checkpoint without waiting for it. The node calls this at most once a second.
    pub fn tick(&self) {
        self.control.requested.fetch_add(1, Ordering::Release);
        self.control.signal.notify();
    }

    /// Returns `true` if the checkpoint has every entry that was applied before the last `tick`.
    pub fn is_settled(&self) -> bool {
        let satisfied = self.control.satisfied.load(Ordering::Acquire);
        satisfied == self.control.requested.load(Ordering::Acquire)
    }

    /// Writes a final checkpoint and closes the store.
    pub async fn stop(mut self) {
        self.end(FINISH);
        if let Some(ended) = self.ended.take() {
            // An error means that the task has already exited.
            let _ = ended.await;
        }
    }

    fn end(&self, mode: u8) {
        self.control.mode.store(mode, Ordering::Release);
        self.control.signal.notify();
    }
}

/// Returns `true` if the checkpoint has every entry that was applied when `step` began.
fn is_current(previous: CheckpointStep, step: CheckpointStep) -> bool {
    match step {
        CheckpointStep::Unchanged => true,
        // After a wait, it has written the changes that the earlier step took.
        CheckpointStep::Written { .. } => previous != CheckpointStep::Waiting,
        CheckpointStep::Waiting | CheckpointStep::DiskFull | CheckpointStep::Disabled => false,
    }
}

fn log_disk_full(previous: CheckpointStep, step: CheckpointStep) {
    match (
        previous == CheckpointStep::DiskFull,
        step == CheckpointStep::DiskFull,
    ) {
        (false, true) => tracing::warn!(
            "the disk is full: checkpoints are postponed, and the node serves while its log has room; hint: free some space"
        ),
        (true, false) => tracing::info!("the disk has free space again: checkpoints continue"),
        _ => {}
    }
}

impl Drop for CheckpointTask {
    fn drop(&mut self) {
        if self.control.mode.load(Ordering::Acquire) == RUN {
            self.end(ABANDON);
        }
    }
}
