//! The write path: from a client operation to its proposal, and back to its outcome.

pub(super) mod acquisition;
mod inflight;
pub(super) mod keep_alives;
pub(super) mod lanes;
pub(super) mod operation_handle;
pub(super) mod operations;
pub(super) mod proposer;
pub(super) mod writer;
