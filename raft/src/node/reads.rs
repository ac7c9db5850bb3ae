//! The read path: linearizable reads, listings, backups, status and metrics.

mod backup;
pub(super) mod listings;
pub(super) mod metrics;
pub(super) mod read_barrier;
pub(super) mod read_index;
mod status;
