//! Operating procedures and accidents, with real processes and the steps that the docs name.
//!
//! Most scenarios wait for real timeouts, so they run nightly, one at a time:
//! `just scenarios`. The quick ones are in `tests/e2e/cluster`.
//! The modules `file_accidents`, `members` and `upgrade` name their own commands.

#![allow(
    clippy::unwrap_used,
    reason = "a test reports an unexpected error by panicking"
)]

mod accidents;
#[cfg(target_os = "linux")]
mod file_accidents;
mod load;
mod members;
mod operator;
mod procedures;
mod upgrade;
