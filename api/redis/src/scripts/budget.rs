//! The instructions and the CPU time that one run of a script may use.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use tokio::time::Instant;

use crate::error::Error;

/// Maximum Lua instructions of one run. Redisson needs about 7,000 to renew 100 locks.
const INSTRUCTIONS_MAX: u32 = 20_000;
/// The budget is checked after this many instructions.
pub(super) const INSTRUCTIONS_PER_CHECK: u32 = 16;
/// Maximum CPU time of one run. One instruction can copy or compare a long string.
const CPU_MAX: Duration = Duration::from_millis(if cfg!(debug_assertions) { 200 } else { 10 });

/// Returns the CPU time of the current thread, so that a busy machine fails no script.
pub(super) fn thread_cpu() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}

pub(super) struct Budget {
    instructions: u32,
    began: Instant,
    cpu_before: Duration,
}

impl Budget {
    pub(super) fn new() -> Self {
        Self {
            instructions: 0,
            began: Instant::now(),
            cpu_before: thread_cpu(),
        }
    }

    fn is_too_slow(&self) -> bool {
        // The elapsed time is an upper bound that needs no system call, and is 0 in the simulator.
        self.began.elapsed() > CPU_MAX && thread_cpu() > self.cpu_before + CPU_MAX
    }

    /// Counts [`INSTRUCTIONS_PER_CHECK`] instructions. Fails if the budget is used up.
    pub(super) fn spend(&mut self) -> Result<(), Error> {
        self.instructions += INSTRUCTIONS_PER_CHECK;
        if self.instructions > INSTRUCTIONS_MAX || self.is_too_slow() {
            return Err(Error::ScriptRefused(format!(
                "it needs more than {INSTRUCTIONS_MAX} instructions or {CPU_MAX:?} of CPU time"
            )));
        }
        Ok(())
    }
}
