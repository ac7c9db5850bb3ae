//! Generates histories (logs for the lock table) for property tests and fuzzers.
//!
//! A [`Generator`] turns the [`Choices`] of each step into log entries. A property test makes the
//! choices from a seed, and a fuzzer from its input. Steps have separate choices, so a failing
//! history shrinks by dropping steps. The crate predicts no outcome: its users have the assertions.
//!
//! To generate a new action, write a function in `actions/`, and give it a weight in `actions.rs`.

mod actions;
mod choices;
mod floods;
mod generator;
mod log;
mod mix;
mod names;
mod step;
mod tenants;

pub use choices::Choices;
pub use generator::Generator;
pub use log::Entry;
pub use mix::Mix;
pub use tenants::{licence_of, resource_of, tenant_of};
