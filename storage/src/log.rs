//! The Raft log: a segmented write-ahead log.
//!
//! A log is a directory of segments: files of equal length, zero-filled before their first use. A
//! segment holds frames ([`frame`]). A frame holds one batch of records ([`record`]): entries,
//! votes, truncations, purge points and commit points, in the order of the calls. The first frame
//! of a segment repeats the state at the end of the previous segment, so that older segments can be
//! deleted.
//!
//! # Assumptions
//! 1. The disk writes a 512-byte sector atomically and never changes a sector that it was not asked
//!    to write. Every frame starts at a sector boundary, so a write never touches an acknowledged
//!    sector. A write that is cut short by a kill or by an error also ends at a sector boundary,
//!    because Linux copies whole pages.
//! 2. Data survives once fdatasync, or fsync of the directory, has acknowledged it.
//! 3. Batch N+1 is written only after the fdatasync of batch N. So at most one frame is
//!    unacknowledged, and it is the last one.
//!
//! # Guarantees
//! - A vote or a truncation is on disk when its call returns; an entry is on disk when its callback
//!   runs.
//! - The first disk error stops the log permanently ([`LogStore::failed`]): nothing is retried and
//!   nothing more is acknowledged. This includes an entry that no longer reads back as written.
//! - A lack of disk space or of file descriptors is no such error, unless a sync reports it. The
//!   write waits, and so do all later ones.
//! - Opening drops an unreadable frame only if it is provably torn: it is in the last segment; its
//!   header is intact or the header's sector is all zero; at least one of its sectors is all zero;
//!   and everything after it is zero. Anything else, including a segment of the wrong length, is
//!   refused: [`LogOpenError::Damaged`].
//! - The last segment is rewritten before [`LogStore::open`] returns: after a failed fsync the page
//!   cache may hold data that never reached the disk.
//!
//! There is a single writer ([`writer`]); callers encode their own records. Recent entries stay
//! decoded in memory. Older entries are read from disk by jobs of the
//! [`BlockingExecutor`](crate::blocking::BlockingExecutor).

pub mod archive;
mod cache;
mod directory;
mod error;
mod frame;
#[cfg(feature = "testing")]
#[doc(hidden)]
pub mod fuzzing;
mod index;
mod memory;
mod preflight;
mod reader;
mod record;
mod recovery;
mod segment;
mod shared;
mod store;
mod writer;

pub use directory::has_segments;
pub use error::{DiskError, LogFailure, LogOpenError};
pub(crate) use preflight::find_unsupported;
pub use reader::LogReader;
pub use shared::VoteWrite;
pub use store::{CheckedLog, LogRecovery, LogStore};

/// Size limits of a log. Nodes use the [`Default`]; tests use smaller limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogOptions {
    /// Size of each new segment file in bytes: a multiple of 512, from 1024 to
    /// [`LogOptions::SEGMENT_BYTES_MAX`].
    pub segment_bytes: u64,
    /// Maximum size of a frame (one batch of log records), in bytes. Must be at least 512. A value
    /// too large for a segment is reduced to fit.
    pub frame_bytes_max: usize,
    /// Size limit of the in-memory entry cache, in encoded bytes. Entries that are not yet on disk
    /// count towards the limit, but are never evicted.
    pub cache_bytes_max: usize,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self {
            segment_bytes: 16 << 20,
            frame_bytes_max: 4 << 20,
            // Half a second at full load. A decoded entry takes about four times its encoded size.
            cache_bytes_max: 2 << 20,
        }
    }
}

impl LogOptions {
    /// Maximum bytes of a segment. Opening reads one whole segment into memory.
    pub const SEGMENT_BYTES_MAX: u64 = 1 << 30;
    /// Size limit of the write queue, in encoded bytes. An append waits while the queue is full.
    pub const QUEUE_BYTES_MAX: usize = 64 << 20;

    fn check(&self) {
        let sector = frame::SECTOR_BYTES as u64;
        assert!(
            self.segment_bytes.is_multiple_of(sector)
                && (2 * sector..=Self::SEGMENT_BYTES_MAX).contains(&self.segment_bytes),
            "a segment consists of at least two whole sectors"
        );
        assert!(
            self.frame_bytes_max >= frame::SECTOR_BYTES,
            "a frame has at least one sector"
        );
    }

    /// Returns the largest payload of a frame (one batch of records), in bytes. The frame and the
    /// segment header must fit in one segment file.
    fn payload_bytes_max(&self) -> usize {
        let room = usize::try_from(self.segment_bytes).expect("a segment's size fits usize")
            - frame::SECTOR_BYTES;
        frame::payload_bytes_max(room.min(self.frame_bytes_max))
    }
}
