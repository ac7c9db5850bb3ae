//! Tells a failure of a client from a stall of the machine, for the cases that are `tight`.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;

const TICK: Duration = Duration::from_millis(50);
/// A thread that wakes up this late was stalled. A tight case tolerates shorter delays.
const STALL_MIN: Duration = Duration::from_millis(500);
const RUNS_MAX: usize = 3;

/// Runs a case. A tight case that fails during a stall runs again; any other failure is final.
pub(crate) fn run(is_tight: bool, case: impl Fn() -> Result<()>) -> Result<()> {
    for _ in (1..RUNS_MAX).filter(|_| is_tight) {
        match with_longest_pause(&case) {
            (Err(error), pause) if pause >= STALL_MIN => {
                let reason = error.to_string();
                let reason = reason.lines().next().unwrap_or_default();
                eprintln!("repeating a case after a stall of {pause:.1?}: {reason}");
            }
            (result, _) => return result,
        }
    }
    case()
}

/// Runs `task`, and also returns the longest time for which another thread could not run.
fn with_longest_pause<T>(task: impl FnOnce() -> T) -> (T, Duration) {
    let (running, finished) = mpsc::channel::<()>();
    let mut last = Instant::now();
    let watchdog = thread::spawn(move || {
        let mut longest = Duration::ZERO;
        loop {
            let is_running = finished.recv_timeout(TICK) == Err(RecvTimeoutError::Timeout);
            let now = Instant::now();
            (longest, last) = (longest.max(now - last), now);
            if !is_running {
                return longest;
            }
        }
    });
    let result = task();
    drop(running);
    (result, watchdog.join().expect("the watchdog never panics"))
}
