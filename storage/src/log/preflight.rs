//! Reads the start of a log, which shows the cluster version that its first entries need.

use std::path::{Path, PathBuf};

use evermind_lock::command::Action;
use openraft::EntryPayload;

use super::record::{self, Record, RecordError};
use super::{LogOptions, segment};
use crate::codec::{CodecError, Unsupported};
use crate::disk::{self, Disk};

/// Returns the first segment of the log in `dir`, if it still exists and has an unsupported entry
/// before any [`Action::Initialize`]. Changes nothing. Blocks.
pub(crate) fn find_unsupported(disk: &dyn Disk, dir: &Path) -> Option<(PathBuf, Unsupported)> {
    let path = segment::path(dir, 1);
    let file = disk.open(&path).ok()?;
    let length = file.len().ok()?.min(LogOptions::SEGMENT_BYTES_MAX);
    let mut bytes = vec![0; usize::try_from(length).ok()?];
    disk::read_exact_at(&*file, &mut bytes, 0).ok()?;
    let mut offset = 0;
    let mut sequence = 1;
    while let Ok(Some((header, payload))) = segment::frame_at(&bytes, offset, sequence) {
        for record in record::records(&payload) {
            match record {
                Err(RecordError::Body(CodecError::Unsupported(reason))) => {
                    return Some((path, reason));
                }
                Ok((Record::Entry(entry), _)) => {
                    if let EntryPayload::Normal(proposal) = entry.payload
                        && matches!(proposal.command.action, Action::Initialize(_))
                    {
                        return None;
                    }
                }
                _ => {}
            }
        }
        offset += header.frame_bytes();
        sequence += 1;
    }
    None
}
