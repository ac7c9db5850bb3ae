//! The integration tests of the storage crate, in one binary so that they are linked once.
#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod log;
mod openraft_suite;
mod state_machine;
