//! Snapshots: the whole lock table as of one entry, in a file.

mod backup;
mod builder;
mod file;
mod format;
#[cfg(feature = "testing")]
pub mod fuzzing;
mod preflight;
mod receiver;
mod restored;
mod store;

pub use backup::{BackupFile, BackupHeader, BackupOrigin, BackupStream};
pub use builder::SnapshotBuilder;
pub use file::SnapshotFile;
pub use format::SnapshotError;
pub(crate) use preflight::find_unsupported;
pub use receiver::{SNAPSHOT_BYTES_MAX, SnapshotReceiver};
pub use restored::write_restored;
pub use store::SnapshotStore;
pub(super) use store::{SnapshotOrigin, SnapshotsOnDisk};
