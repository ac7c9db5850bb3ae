//! Waits for conditions instead of fixed times.

use std::thread;
use std::time::{Duration, Instant};

/// The polling interval. It is short compared to everything that the tests wait for.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Polls until `probe` returns a value. Panics with `what` after the timeout.
#[track_caller]
pub fn until<T>(what: &str, within: Duration, probe: impl FnMut() -> Option<T>) -> T {
    until_or(within, probe)
        .unwrap_or_else(|| panic!("timed out after {within:?} waiting until: {what}"))
}

/// Polls until `probe` returns a value. Returns `None` after the timeout.
pub fn until_or<T>(within: Duration, mut probe: impl FnMut() -> Option<T>) -> Option<T> {
    let deadline = Instant::now() + within;
    loop {
        if let Some(found) = probe() {
            return Some(found);
        }
        if Instant::now() >= deadline {
            return None;
        }
        thread::sleep(POLL_INTERVAL);
    }
}
