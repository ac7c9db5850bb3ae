//! The options for opening a state machine.

use std::path::PathBuf;
use std::sync::Arc;

use evermind_lock::table::ApplyBudget;
use tokio::sync::watch;

use super::observer::Observer;
use super::table::TableEngine;
use crate::blocking::BlockingExecutor;
use crate::disk::Disk;
use crate::types::LogId;

/// The range of the log on disk at startup.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LogExtent {
    /// The newest log entry, or the newest purged entry if the log is empty.
    pub last: Option<LogId>,
    /// The newest purged entry.
    pub purged: Option<LogId>,
}

/// The dependencies and settings of [`StateMachine::open`](super::StateMachine::open).
pub struct StateMachineOptions {
    /// The disk that stores the snapshots.
    pub disk: Arc<dyn Disk>,
    /// The executor that builds, reads and installs snapshots.
    pub executor: Arc<dyn BlockingExecutor>,
    /// The storage engine of the checkpoint.
    pub tables: Arc<dyn TableEngine>,
    /// The directory of the checkpoint.
    pub table_dir: PathBuf,
    /// The directory of the snapshots. Created if missing.
    pub snapshot_dir: PathBuf,
    /// The range of the log on disk.
    pub log: LogExtent,
    /// The newest entry that the log has on disk.
    pub synced: watch::Receiver<Option<LogId>>,
    /// The observer that receives the results of applied log entries.
    pub observer: Arc<dyn Observer>,
    /// The maximum total of expired leases and timed-out waits that one log entry removes. Must be
    /// equal on all nodes of a cluster.
    pub apply_budget: ApplyBudget,
}
