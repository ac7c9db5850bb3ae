//! The rules of the locks through the public interface: scripts, fairness, formats.

#![allow(clippy::unwrap_used)]

mod backlog;
mod deadlocks;
mod fairness;
mod formats;
mod freezes;
mod long_locks;
mod masses;
mod receipts;
mod resumed;
mod script;
mod scripts;
#[path = "../support/mod.rs"]
mod support;
mod tenants;
mod text;
mod warnings;
