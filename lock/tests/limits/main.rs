//! Fills lock tables to their limits. Run with `cargo test --test limits`.

#![allow(clippy::unwrap_used)]

mod bounds;
mod pools;
#[path = "../support/mod.rs"]
#[allow(dead_code, reason = "the target `rules` uses the rest")]
mod support;
