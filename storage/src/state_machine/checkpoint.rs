//! Checkpoints: the lock table on disk, updated in place.

mod checkpointer;
mod load;
mod task;

use serde::{Deserialize, Serialize};

use super::meta::StateMeta;

pub use checkpointer::{CheckpointStep, Checkpointer};
pub(super) use load::{CheckpointOnDisk, RestoredTable, discard, load};
pub use task::CheckpointTask;

/// The key under which [`CheckpointMeta`] is stored. It starts with a zero byte, so it cannot
/// collide with a record key, which starts with a nonzero version byte.
const META_KEY: &[u8] = b"\0checkpoint";

/// The key that stores the previous [`CheckpointMeta`] while a large checkpoint is being written.
/// After a crash, startup uses it to check that the log has not lost synced entries.
const UNFINISHED_KEY: &[u8] = b"\0unfinished";

#[derive(Debug, Clone, Serialize, Deserialize)]
struct CheckpointMeta {
    state: StateMeta,
    /// The digest of all records.
    digest: u128,
}
