//! The public methods of a running node.

mod backup;
mod lock_snapshot;
pub(super) mod metrics;
pub(super) mod remembered;
mod status;
