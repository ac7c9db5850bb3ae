//! End-to-end tests against real `evermind serve` processes.
//!
//! Each test has its own cluster and waits for conditions with a deadline. A test that fails prints
//! the end of each node's log, keeps the data and logs, and prints the command that runs it again.
//!
//! Run them with `cargo nextest run --test e2e`: `.config/nextest.toml` limits how many clusters run
//! at once. A test whose name starts with `slow_` runs in `.ci/run --full`, but not in `.ci/run`.
//! Use that prefix from about 8 s on, unless no other test covers the feature with real processes.

#![allow(
    clippy::unwrap_used,
    reason = "a test reports an unexpected error by panicking"
)]

use evermind_harness as harness;

mod api;
mod cli;
mod cluster;
mod load;
mod locks;
mod redis;
mod tokens;
