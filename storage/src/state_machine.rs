//! The replicated state machine: the lock table, its checkpoints and its snapshots.
//!
//! Reads are served from the table in memory. Two copies of it are on disk:
//! - The checkpoint receives the changed records about once a second, so that a restart replays
//!   little of the log.
//! - A snapshot replaces the purged beginning of the log. It is also sent to nodes that are too far
//!   behind to catch up from the log.
//!
//! Both cover only entries that are durable on this node in another form: in its log, or in a
//! snapshot that a leader sent. So a copy that covers more than the log proves at startup that the
//! log has lost synced entries.

mod apply;
mod checkpoint;
mod error;
mod hash_key;
mod meta;
mod observer;
mod open;
mod options;
mod record;
mod reentrancy_guard;
mod shared_table;
mod snapshot;
mod table;

pub use apply::StateMachine;
pub use checkpoint::{CheckpointStep, CheckpointTask, Checkpointer};
pub use error::StateOpenError;
pub use meta::StateMeta;
pub use observer::{Applied, NoopObserver, Observer, Progress};
pub use options::{LogExtent, StateMachineOptions};
pub use shared_table::StateMachineHandle;
pub(crate) use snapshot::find_unsupported;
#[cfg(feature = "testing")]
#[doc(hidden)]
pub use snapshot::fuzzing;
pub use snapshot::{
    BackupFile, BackupHeader, BackupOrigin, BackupStream, SNAPSHOT_BYTES_MAX, SnapshotBuilder,
    SnapshotError, SnapshotFile, SnapshotReceiver, SnapshotStore, write_restored,
};
pub use table::{Scan, SledTables, TableEngine, TableError, TableStore, WriteBatch};
