//! A machine: a tokio runtime whose time the simulator advances at the machine's clock rate.

mod task_panics;

use std::future::Future;
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::time::Instant;

use crate::clock::HostClock;
use crate::rng::Rng;

/// A machine. Computation takes no time: time passes only in [`Host::tick`].
pub struct Host {
    runtime: Option<Runtime>,
    rng: Rng,
    clock: HostClock,
    /// Drift of its clocks relative to real time.
    rate_ppm: i64,
    /// Local time not yet passed to the runtime, which counts whole ms.
    owed_us: u64,
    ahead_us: i64,
    paused: Option<Pause>,
}

/// The ways in which a machine can be paused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pause {
    /// SIGSTOP: the clocks keep running, and overdue timers fire on resume.
    Process,
    /// A virtual machine is frozen, and its clocks with it.
    Machine,
    /// The machine is suspended: the clock since boot counts the time, timers do not.
    Suspended,
}

impl Host {
    /// A machine without a process.
    pub fn new(rng: Rng, clock: HostClock) -> Self {
        Self {
            runtime: None,
            rng,
            clock,
            rate_ppm: 0,
            owed_us: 0,
            ahead_us: 0,
            paused: None,
        }
    }

    /// The machine's clocks.
    pub fn clock(&self) -> &HostClock {
        &self.clock
    }

    /// Returns `true` if the machine has a process.
    pub fn is_running(&self) -> bool {
        self.runtime.is_some()
    }

    /// The offset of the machine's clocks from real time, in microseconds; positive is ahead.
    pub fn ahead_us(&self) -> i64 {
        self.ahead_us
    }

    /// Returns `true` if the machine is paused.
    pub fn is_paused(&self) -> bool {
        self.paused.is_some()
    }

    /// Starts a process.
    ///
    /// # Panics
    /// If one is running.
    pub fn start(&mut self, software: impl Future<Output = ()> + Send + 'static) {
        assert!(self.runtime.is_none(), "one process on one machine");
        let mut builder = Builder::new_current_thread();
        builder.enable_time().start_paused(true);
        let mut seed = [0; 32];
        self.rng.fill(&mut seed);
        #[cfg(tokio_unstable)]
        builder.rng_seed(tokio::runtime::RngSeed::from_bytes(&seed));
        let runtime = builder.build().expect("the system gives a runtime");
        {
            let _context = runtime.enter();
            self.clock.started(Instant::now());
        }
        runtime.spawn(software);
        self.runtime = Some(runtime);
        self.paused = None;
    }

    /// Spawns a task in the current process, if there is one.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        if let Some(runtime) = &self.runtime {
            runtime.spawn(task);
        }
    }

    /// Calls `read` with the clock of the current process; `None` if there is no process.
    pub fn enter<T>(&self, read: impl FnOnce() -> T) -> Option<T> {
        let _context = self.runtime.as_ref()?.enter();
        Some(read())
    }

    /// Kills the process, as SIGKILL does.
    pub fn kill(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            let context = runtime.enter();
            self.clock.stopped(Instant::now());
            drop(context);
            drop(runtime);
        }
        self.paused = None;
    }

    /// Sets the drift of the machine's clocks, in ppm; positive is faster.
    pub fn set_rate_ppm(&mut self, rate_ppm: i64) {
        self.rate_ppm = rate_ppm;
    }

    /// Pauses the machine.
    pub fn pause(&mut self, how: Pause) {
        self.paused = Some(how);
    }

    /// Resumes a paused machine.
    pub fn resume(&mut self) {
        let paused = self.paused.take();
        if paused == Some(Pause::Suspended) {
            self.clock.passed(Duration::from_micros(self.owed_us));
            self.owed_us = 0;
        }
        if paused == Some(Pause::Process)
            && let Some(runtime) = &self.runtime
        {
            let jump = Duration::from_millis(self.owed_us / 1_000);
            self.owed_us %= 1_000;
            // All timers at once, as the process would see it.
            task_panics::propagate(|| runtime.block_on(tokio::time::advance(jump)));
        }
    }

    /// Advances real time by `us` microseconds.
    pub fn tick(&mut self, us: u64) {
        if self.paused == Some(Pause::Machine) {
            return;
        }
        let faster = i64::try_from(us).expect("a tick is short") * self.rate_ppm / 1_000_000;
        let local_us = us.checked_add_signed(faster).expect("time goes forward");
        self.owed_us += local_us;
        self.ahead_us += faster;
        let Some(runtime) = &self.runtime else {
            // The hardware clock keeps running.
            self.clock.passed(Duration::from_micros(self.owed_us));
            self.owed_us = 0;
            return;
        };
        if self.paused.is_some() {
            return;
        }
        let ms = self.owed_us / 1_000;
        self.owed_us %= 1_000;
        if ms > 0 {
            let sleep = async { tokio::time::sleep(Duration::from_millis(ms)).await };
            task_panics::propagate(|| runtime.block_on(sleep));
        }
    }
}
