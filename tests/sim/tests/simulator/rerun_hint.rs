//! The command that repeats a failed test.

use std::thread;

/// Prints the command that runs this test alone if it is dropped by a panic.
pub(crate) struct RerunHint;

impl Drop for RerunHint {
    fn drop(&mut self) {
        let this = thread::current();
        if let (true, Some(test)) = (thread::panicking(), this.name()) {
            eprintln!("--- run again: cargo test --test simulator -- --exact {test}");
        }
    }
}
