//! Wall-clock times of real processes. Below 1 s they depend on the machine and its load, so a test
//! only reports them.

use std::time::Duration;

const BOUND: Duration = Duration::from_secs(1);

/// Prints a line for the record of a release. Panics if `took` reaches 1 s.
#[track_caller]
pub fn measured(what: &str, took: Duration) {
    println!("measured: {what}: {} ms", took.as_millis());
    assert!(took < BOUND, "{what}: {took:?}");
}
