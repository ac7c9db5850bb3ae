//! Runs work that may block: disk access and long computations.
//!
//! Nothing that a simulation reaches starts a thread by itself. It asks a [`BlockingExecutor`],
//! which uses threads in production and the simulation's only thread otherwise.

use std::future::Future;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use rustix::time::{ClockId, clock_gettime};
use tokio::sync::{Notify, oneshot};

/// Wakes a worker that waits for work, be it a thread or a task. Notifications before the wait are
/// not lost, and several of them count as one.
#[derive(Default)]
pub struct Signal {
    pending: Mutex<bool>,
    thread: Condvar,
    task: Notify,
}

impl Signal {
    /// Wakes the worker, now or at its next wait.
    pub fn notify(&self) {
        // The lock is released before the wake-up: the woken thread takes it first.
        let was_pending = std::mem::replace(&mut *self.pending.lock(), true);
        if !was_pending {
            self.thread.notify_one();
            self.task.notify_one();
        }
    }

    /// Blocks the thread until the next notification.
    pub fn wait(&self) {
        let mut pending = self.pending.lock();
        while !*pending {
            self.thread.wait(&mut pending);
        }
        *pending = false;
    }

    /// Waits for the next notification without blocking the thread.
    pub async fn notified(&self) {
        loop {
            let notified = self.task.notified();
            if std::mem::take(&mut *self.pending.lock()) {
                return;
            }
            notified.await;
        }
    }
}

/// Runs blocking work apart from the async tasks.
pub trait BlockingExecutor: Send + Sync + 'static {
    /// Calls `step` once after each notification, until it returns [`ControlFlow::Break`]. A step does
    /// all the work that is pending.
    fn run_on_signal(
        &self,
        name: &'static str,
        signal: Arc<Signal>,
        step: Box<dyn FnMut() -> ControlFlow<()> + Send>,
    );

    /// Runs one job. `name` is the name of its thread, if it gets one.
    fn spawn(&self, name: &'static str, job: Box<dyn FnOnce() + Send>);

    /// Runs a job for a destructor, which may run on any thread and cannot wait. The default runs the
    /// job in place, which is right only if the disk is simulated.
    fn clean_up(&self, job: Box<dyn FnOnce() + Send>) {
        job();
    }

    /// Returns a throttle for a long background job to call between units of work. It sleeps, so that
    /// foreground work gets the processors and the disk: on an idle machine the job takes `slowdown` times as long.
    fn throttle(&self, _slowdown: u32) -> Box<dyn FnMut() + Send> {
        Box::new(|| {})
    }
}

/// Runs a job and waits for its result without blocking the thread.
///
/// # Panics
/// If the job panics.
pub fn offload<T: Send + 'static>(
    executor: &dyn BlockingExecutor,
    name: &'static str,
    job: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = T> + Send + 'static {
    let (sender, receiver) = oneshot::channel();
    executor.spawn(
        name,
        Box::new(move || {
            // The caller may have been cancelled: then the result is dropped.
            let _ = sender.send(job());
        }),
    );
    async move { receiver.await.expect("the job runs to its end") }
}

/// The jobs that run in the background: no request for a lock waits for them.
const BACKGROUND: [&str; 4] = ["checkpoint", "snapshot-build", "backup", "listing"];

/// The niceness of background threads. On a saturated machine they still get about a tenth of a
/// processor.
const BACKGROUND_NICE: i32 = 10;

/// The longest sleep of a throttle, even if its last call was long ago.
const SLEEP_MAX: Duration = Duration::from_millis(30);

/// Returns the processor time of the calling thread. Time spent waiting for a processor or for the
/// disk does not count: others could work meanwhile.
fn processor_time() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::try_from(time).unwrap_or_default()
}

/// Lowers the priority of the calling thread. Only on Linux: elsewhere the call would change the
/// whole process.
fn lower_priority(name: &str) {
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::process::setpriority_process(None, BACKGROUND_NICE) {
        tracing::debug!(%error, name, "background thread runs at normal priority");
    }
    #[cfg(not(target_os = "linux"))]
    tracing::debug!(
        name,
        nice = BACKGROUND_NICE,
        "background thread runs at normal priority"
    );
}

/// Runs each job on a thread of its own.
#[derive(Debug, Clone, Copy, Default)]
pub struct ThreadExecutor;

impl BlockingExecutor for ThreadExecutor {
    fn run_on_signal(
        &self,
        name: &'static str,
        signal: Arc<Signal>,
        mut step: Box<dyn FnMut() -> ControlFlow<()> + Send>,
    ) {
        self.spawn(
            name,
            Box::new(move || {
                loop {
                    signal.wait();
                    if step().is_break() {
                        return;
                    }
                }
            }),
        );
    }

    fn spawn(&self, name: &'static str, job: Box<dyn FnOnce() + Send>) {
        // Without threads the node can keep none of its promises, so there is no fallback.
        std::thread::Builder::new()
            .name(name.into())
            .spawn(move || {
                if BACKGROUND.contains(&name) {
                    lower_priority(name);
                }
                job();
            })
            .expect("the system provides a thread");
    }

    fn clean_up(&self, job: Box<dyn FnOnce() + Send>) {
        self.spawn("clean-up", job);
    }

    fn throttle(&self, slowdown: u32) -> Box<dyn FnMut() + Send> {
        let mut last = processor_time();
        Box::new(move || {
            let worked = processor_time().saturating_sub(last);
            std::thread::sleep((worked * slowdown.saturating_sub(1)).min(SLEEP_MAX));
            last = processor_time();
        })
    }
}
