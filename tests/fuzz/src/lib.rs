//! Fuzz targets for everything that an attacker can send or a broken disk can return. Each target
//! has a module with a function `run`, which takes one input and panics if a guarantee is broken.

#![forbid(unsafe_code)]

mod batches;
pub mod certificates;
mod damage;
pub mod handshakes;
pub mod lock_table;
pub mod log_records;
mod memory;
mod nested_json;
pub mod peer_frames;
mod redis_calls;
pub mod redis_commands;
pub mod redis_scripts;
pub mod request_bodies;
mod runtime;
pub mod snapshots;
pub mod tokens;
