//! The first snapshot of a restored cluster.

use std::io;
use std::path::Path;
use std::sync::Arc;

use evermind_lock::record::{Record, RecordKey};

use super::store::{SnapshotOrigin, SnapshotStore};
use crate::blocking::ThreadExecutor;
use crate::disk::Disk;
use crate::state_machine::meta::StateMeta;

/// Writes the first snapshot of a restored cluster to `dir`, as if a leader had sent it. Blocks.
/// Fails on an I/O error, or if the records do not form a valid lock table.
pub fn write_restored(
    disk: Arc<dyn Disk>,
    dir: &Path,
    meta: StateMeta,
    records: impl Iterator<Item = (RecordKey, Record)>,
) -> io::Result<()> {
    let snapshots = SnapshotStore::new(disk, Arc::new(ThreadExecutor), dir.into());
    // Nothing else runs here, so nothing needs a throttle.
    let file = snapshots.write_records(meta, records, || {})?;
    file.load()?;
    snapshots.commit(&file, SnapshotOrigin::Installed)?;
    Ok(())
}
