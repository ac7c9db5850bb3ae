//! The write path: from a client operation to its proposal, and back to its outcome.
//!
//! Every operation goes through the `writer`, which keeps it in its table of `operations` until it
//! has an answer. An `acquisition` adds the steps that only an acquire needs: resuming a wait, and
//! cleaning up after a client that has disconnected.

pub(super) mod acquisition;
mod inflight;
pub(super) mod keep_alives;
mod operations;
pub(super) mod proposer;
pub(super) mod write_limits;
pub(super) mod writer;
