//! Reads the start of the newest snapshot, which shows the cluster version of its table.

use std::path::{Path, PathBuf};

use super::format::{SnapshotError, SnapshotReader};
use super::store::SnapshotName;
use crate::codec::Unsupported;
use crate::disk::Disk;

/// Returns the newest snapshot in `dir` if this binary does not support it. Changes nothing. Blocks.
pub(crate) fn find_unsupported(disk: &dyn Disk, dir: &Path) -> Option<(PathBuf, Unsupported)> {
    let files = disk.list(dir).ok()?;
    let names = files.iter().filter_map(|name| SnapshotName::parse(name));
    let path = dir.join(names.max_by_key(|name| name.upto)?.to_string());
    let file = disk.open(&path).ok()?;
    // The meta record comes first.
    match SnapshotReader::start(&*file).and_then(|(_, mut reader)| reader.next().map(drop)) {
        Err(SnapshotError::Unsupported(reason)) => Some((path, reason)),
        _ => None,
    }
}
