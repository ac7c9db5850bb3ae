//! The rules of the locks through the public interface: scripts, fairness, formats.

#![allow(clippy::unwrap_used)]

mod actions;
mod backlog;
mod deadlocks;
mod fairness;
mod formats;
mod freezes;
mod line;
mod log;
mod long_locks;
mod masses;
mod receipts;
mod resumed;
mod script;
mod scripts;
mod tenants;
mod text;
mod trust_rules;
mod values;
