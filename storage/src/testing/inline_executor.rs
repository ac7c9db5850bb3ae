//! An executor without threads.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use crate::blocking::{BlockingExecutor, Signal};

/// Runs each job as a task of the current tokio runtime: for simulations on one thread.
#[derive(Debug, Clone, Copy, Default)]
pub struct InlineExecutor;

impl BlockingExecutor for InlineExecutor {
    fn run_on_signal(
        &self,
        _name: &'static str,
        signal: Arc<Signal>,
        mut step: Box<dyn FnMut() -> ControlFlow<()> + Send>,
    ) {
        tokio::spawn(async move {
            loop {
                signal.notified().await;
                if step().is_break() {
                    return;
                }
            }
        });
    }

    fn spawn(&self, _name: &'static str, job: Box<dyn FnOnce() + Send>) {
        tokio::spawn(async move { job() });
    }

    fn notify_after(&self, delay: Duration, signal: Arc<Signal>) {
        tokio::spawn(async move {
            tokio::time::sleep(delay).await;
            signal.notify();
        });
    }
}
