//! The threads that compile and run scripts, and their interpreters.

use std::collections::VecDeque;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::{Duration, Instant};

use evermind_lock::command::{KeyId, LicenceId};
use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::sync::oneshot;

use super::budget::thread_cpu;
use super::interpreter::Interpreter;
use super::scheduler::{Next, Scheduler};
use crate::error::Error;

/// Maximum idle interpreters of a node. A new one takes about as long as ten scripts.
const IDLE_INTERPRETERS_MAX: usize = 256;
/// Maximum time for which a pipeline waits for its scripts. Its client may be gone by then.
pub(crate) const SCRIPT_TIMEOUT: Duration = Duration::from_secs(3);

type Job = Box<dyn FnOnce(&Shared, LicenceId) + Send>;

/// The threads that run the Lua scripts of a Redis listener. Dropping the pool ends them.
///
/// They serve neither Raft nor requests, because the limits of a script are checked only between its
/// instructions. A licence can use half of the threads, and a quarter of the node's CPU time.
pub struct ScriptPool {
    shared: Arc<Shared>,
    has_threads: bool,
}

#[derive(Default)]
struct Shared {
    /// `None` unless the threads are to run.
    scheduler: Mutex<Option<Scheduler<Job>>>,
    has_work: Condvar,
    /// The most recently used is last.
    idle: Mutex<VecDeque<(LicenceId, Interpreter)>>,
}

impl ScriptPool {
    /// Starts two threads for every four of the `parallelism` cores that the node uses, and at least two.
    ///
    /// # Panics
    /// If the operating system cannot start a thread.
    pub fn start(parallelism: NonZeroU32) -> Self {
        let scheduler = Scheduler::new(parallelism);
        let thread_count = scheduler.thread_count();
        let shared = Arc::<Shared>::default();
        *shared.scheduler.lock() = Some(scheduler);
        for _ in 0..thread_count {
            let shared = Arc::clone(&shared);
            std::thread::Builder::new()
                .name("script".to_owned())
                .spawn(move || shared.work())
                .expect("the operating system can start a thread");
        }
        Self {
            shared,
            has_threads: true,
        }
    }

    /// Returns a pool that runs each script at once on the caller's thread, for deterministic tests.
    pub fn inline() -> Self {
        Self {
            shared: Arc::default(),
            has_threads: false,
        }
    }

    /// Calls `work` with an interpreter of `licence`, and charges the CPU time to that licence. Fails
    /// with `TRYAGAIN` after `timeout`.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        (licence, key): (LicenceId, KeyId),
        timeout: Duration,
        work: impl FnOnce(&mut Interpreter) -> T + Send + 'static,
    ) -> Result<T, Error> {
        if !self.has_threads {
            return Ok(self.shared.with_interpreter(licence, work));
        }
        let (sender, receiver) = oneshot::channel();
        self.shared.push(
            licence,
            key,
            Box::new(move |shared, licence| {
                if !sender.is_closed() {
                    drop(sender.send(shared.with_interpreter(licence, work)));
                }
            }),
        );
        let result = tokio::time::timeout(timeout, receiver).await.map_err(|_| {
            let reason = "the scripts of this licence need more than their share of the CPU";
            Error::Refused("TRYAGAIN", reason.into())
        })?;
        Ok(result.expect("the threads run every job until the pool is dropped"))
    }
}

impl Drop for ScriptPool {
    fn drop(&mut self) {
        *self.shared.scheduler.lock() = None;
        self.shared.has_work.notify_all();
    }
}

impl Shared {
    fn push(&self, licence: LicenceId, key: KeyId, job: Job) {
        let is_ready = self.scheduler.lock().as_mut().is_some_and(|scheduler| {
            scheduler.push(licence, key, job, Instant::now());
            scheduler.has_ready_licence()
        });
        if is_ready {
            self.has_work.notify_one();
        }
    }

    fn work(&self) {
        let mut guard = self.scheduler.lock();
        while let Some(scheduler) = &mut *guard {
            match scheduler.next(Instant::now()) {
                Next::Wait(None) => self.has_work.wait(&mut guard),
                Next::Wait(Some(until)) => drop(self.has_work.wait_until(&mut guard, until)),
                Next::Run(licence, job) => {
                    // This may have been the only thread with a timer for the licences that wait.
                    if scheduler.has_ready_licence() {
                        self.has_work.notify_one();
                    }
                    let cpu = MutexGuard::unlocked(&mut guard, || {
                        let began = thread_cpu();
                        job(self, licence);
                        thread_cpu().saturating_sub(began)
                    });
                    if let Some(scheduler) = &mut *guard {
                        scheduler.finish(licence, cpu, Instant::now());
                    }
                }
            }
        }
    }

    fn with_interpreter<T>(
        &self,
        licence: LicenceId,
        work: impl FnOnce(&mut Interpreter) -> T,
    ) -> T {
        let mut interpreter = self.take_idle(licence).unwrap_or_else(Interpreter::new);
        let result = work(&mut interpreter);
        if interpreter.is_reusable() {
            let mut idle = self.idle.lock();
            idle.push_back((licence, interpreter));
            if idle.len() > IDLE_INTERPRETERS_MAX {
                idle.pop_front();
            }
        }
        result
    }

    fn take_idle(&self, licence: LicenceId) -> Option<Interpreter> {
        let mut idle = self.idle.lock();
        let index = idle.iter().rposition(|(owner, _)| *owner == licence)?;
        idle.remove(index).map(|(_, interpreter)| interpreter)
    }
}
