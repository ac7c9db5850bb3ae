//! Fills lock tables to their limits. Run with `cargo test --test limits`.

#![allow(clippy::unwrap_used)]

#[path = "../rules/actions.rs"]
mod actions;
mod bounds;
#[path = "../rules/line.rs"]
#[allow(dead_code, reason = "the target `rules` uses the rest")]
mod line;
#[path = "../rules/log.rs"]
#[allow(dead_code, reason = "the target `rules` uses the rest")]
mod log;
mod pools;
