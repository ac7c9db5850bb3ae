//! Checkpoints: the lock table on disk, updated in place.

mod checkpointer;
mod load;
mod task;

use serde::{Deserialize, Serialize};

use super::meta::StateMeta;

pub use checkpointer::{CheckpointStep, Checkpointer};
pub(super) use load::{CheckpointOnDisk, RestoredTable, load};
pub use task::CheckpointTask;

/// The key of [`CheckpointMeta`]. Record keys start with a version byte, which is never zero.
const META_KEY: &[u8] = b"\0checkpoint";

/// Holds the previous [`CheckpointMeta`] while a large checkpoint is being written. An unfinished
/// checkpoint cannot be loaded, but it still proves how far the log once was on disk.
const UNFINISHED_KEY: &[u8] = b"\0unfinished";

#[derive(Debug, Clone, Serialize, Deserialize)]
struct CheckpointMeta {
    state: StateMeta,
    /// The digest of all records.
    digest: u128,
}
