//! The threads that compile and run scripts, and their interpreters.

use std::collections::VecDeque;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::{Duration, Instant};

use evermind_admission::{FairQueue, JobId, Next, Priority};
use evermind_lock::command::{KeyId, LicenceId};
use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::budget::thread_cpu;
use super::interpreter::Interpreter;
use crate::error::Error;

/// Maximum idle interpreters of a node. A new one takes about as long as ten scripts.
const IDLE_INTERPRETERS_MAX: usize = 256;
/// Maximum time for which one quantum of a connection waits for its tries to begin. The client may
/// be gone by then, which only the next write can show.
pub(crate) const SCRIPT_TIMEOUT: Duration = Duration::from_secs(3);

type Job = Box<dyn FnOnce(&Shared) + Send>;

/// The terms on which a job waits for a thread.
#[derive(Clone, Copy)]
pub(crate) enum Wait {
    /// The job begins a try. It is refused unless it starts within this time.
    AtMost(Duration),
    /// The job is a holder's, or continues a call whose earlier work would be lost. It has a high
    /// priority, and no time limit.
    ToFinish,
}

impl Wait {
    /// Returns the terms of the first job of a call with this `priority`.
    pub(crate) fn to_begin(priority: Priority, limit: Duration) -> Self {
        match priority {
            Priority::High => Self::ToFinish,
            Priority::Normal => Self::AtMost(limit),
        }
    }
}

/// The threads that run the Lua scripts of a Redis listener. Dropping the pool ends them.
///
/// They serve neither Raft nor requests, because the limits of a script are checked only between its
/// instructions. A [`FairQueue`] divides their time.
pub struct ScriptPool {
    shared: Arc<Shared>,
    has_threads: bool,
}

#[derive(Default)]
struct Shared {
    /// `None` unless the threads are to run. It has only the jobs of calls in progress, which the
    /// limits on connections and pipelines bound: see [`Queued`].
    queue: Mutex<Option<FairQueue<Job>>>,
    has_work: Condvar,
    /// The most recently used is last.
    idle: Mutex<VecDeque<(LicenceId, Interpreter)>>,
    #[cfg(test)]
    run_count: Mutex<usize>,
}

/// A call's job. Dropping it takes the job out of the queue, and frees its arguments.
struct Queued<'a>(&'a Shared, JobId);

impl ScriptPool {
    /// Starts two threads for every four of the `parallelism` cores that the node uses, and at least two.
    ///
    /// # Panics
    /// If the operating system cannot start a thread.
    pub fn start(parallelism: NonZeroU32) -> Self {
        let queue = FairQueue::new(parallelism);
        let thread_count = queue.thread_count();
        let shared = Arc::<Shared>::default();
        *shared.queue.lock() = Some(queue);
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

    #[cfg(test)]
    pub(crate) fn run_count(&self) -> usize {
        *self.shared.run_count.lock()
    }

    /// Calls `work` with an interpreter of the payer's licence, and charges its CPU time to the payer.
    /// Fails with `TRYAGAIN` if `work` cannot begin in time. Until it begins, it is dropped with the
    /// future.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        payer @ (licence, _): (LicenceId, KeyId),
        wait: Wait,
        work: impl FnOnce(&mut Interpreter) -> T + Send + 'static,
    ) -> Result<T, Error> {
        if !self.has_threads {
            return Ok(self.shared.with_interpreter(licence, work));
        }
        let overloaded = || {
            let reason =
                "the scripts of this API key or its licence need more than their share of the CPU";
            Err(Error::Refused("TRYAGAIN", reason.into()))
        };
        let priority = match wait {
            Wait::AtMost(Duration::ZERO) => return overloaded(),
            Wait::AtMost(_) => Priority::Normal,
            Wait::ToFinish => Priority::High,
        };
        let (sender, mut receiver) = oneshot::channel();
        let job = move |shared: &Shared| drop(sender.send(shared.with_interpreter(licence, work)));
        let queued = self.shared.push(payer, priority, Box::new(job));
        let early = match wait {
            Wait::AtMost(limit) => timeout(limit, &mut receiver).await.ok(),
            Wait::ToFinish => None,
        };
        // In a full queue, every job starts just before its timeout. So the timeout only takes the job
        // out of the queue, and a job that has started is awaited.
        let result = match (early, wait) {
            (Some(result), _) => result,
            (None, Wait::AtMost(_)) if queued.as_ref().is_some_and(Queued::withdraw) => {
                return overloaded();
            }
            (None, _) => receiver.await,
        };
        Ok(result.expect("the threads run every job until the pool is dropped"))
    }
}

impl Drop for ScriptPool {
    fn drop(&mut self) {
        *self.shared.queue.lock() = None;
        self.shared.has_work.notify_all();
    }
}

impl Queued<'_> {
    /// Takes the job out of the queue. Returns `false` if it has already left.
    fn withdraw(&self) -> bool {
        let Self(shared, id) = self;
        let job = (shared.queue.lock().as_mut()).and_then(|queue| queue.remove(*id));
        job.is_some()
    }
}

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        self.withdraw();
    }
}

impl Shared {
    fn push(&self, payer: (LicenceId, KeyId), priority: Priority, job: Job) -> Option<Queued<'_>> {
        let mut guard = self.queue.lock();
        let queue = guard.as_mut()?;
        let id = queue.push(payer, priority, job, Instant::now());
        if queue.has_work() {
            self.has_work.notify_one();
        }
        Some(Queued(self, id))
    }

    fn work(&self) {
        let mut guard = self.queue.lock();
        while let Some(queue) = &mut *guard {
            match queue.next(Instant::now()) {
                Next::Wait(None) => self.has_work.wait(&mut guard),
                Next::Wait(Some(until)) => drop(self.has_work.wait_until(&mut guard, until)),
                Next::Run(id, job) => {
                    // This may have been the only thread with a timer for the licences that wait.
                    if queue.has_work() {
                        self.has_work.notify_one();
                    }
                    let cpu = MutexGuard::unlocked(&mut guard, || {
                        let began = thread_cpu();
                        job(self);
                        thread_cpu().saturating_sub(began)
                    });
                    if let Some(queue) = &mut *guard {
                        queue.finish(id, cpu);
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
        #[cfg(test)]
        {
            *self.run_count.lock() += 1;
        }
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
