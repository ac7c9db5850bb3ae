//! Background tasks of every node, one per file.

pub(super) mod backoff;
pub(super) mod catch_up;
pub(super) mod checkpoints;
pub(super) mod compaction;
pub(super) mod disk_history;
pub(super) mod health;
pub(super) mod history_repair;
pub(super) mod log_failure;
pub(super) mod members;
pub(super) mod snapshot_repair;
