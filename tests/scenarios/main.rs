//! Operating procedures and accidents, with real processes and the steps that the docs name.
//!
//! Most scenarios wait for real timeouts, so they run nightly, one at a time:
//! `cargo xtask test --all --only scenarios`. The quick ones are in `tests/e2e/cluster`.

#![allow(
    clippy::unwrap_used,
    reason = "a test reports an unexpected error by panicking"
)]

mod accidents;
mod earlier_flags;
mod load;
mod operator;
mod procedures;
