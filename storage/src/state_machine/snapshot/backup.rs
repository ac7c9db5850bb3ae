//! Backups: snapshots that an operator keeps, and from which a new cluster can be restored.
//!
//! The format is the snapshot format, with a different magic number and a [`BackupHeader`].

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use evermind_lock::cluster_version::{CLUSTER_VERSION_5, CLUSTER_VERSION_MIN};
use evermind_lock::limits::COUNTER_MAX;
use evermind_lock::record::{Record, RecordKey};
use evermind_lock::table::{LockTable, RestoreError};
use serde::{Deserialize, Serialize};

use super::format::{BACKUP, SnapshotError, SnapshotReader, SnapshotWriter};
use super::{file, migration};
use crate::blocking::{BlockingExecutor, ThreadExecutor, offload};
use crate::codec::{self, Unsupported};
use crate::data_dir::ClusterId;
use crate::disk::{DiskFile, MemoryFile, RealDisk, read_exact_at, write_all_at};
use crate::state_machine::meta::StateMeta;
use crate::state_machine::record::{self, RawRecord};
use crate::state_machine::shared_table::{StateMachineHandle, StateView};

/// Minimum bytes in each chunk of a backup stream but the last. A chunk takes under 1 ms to encode.
const CHUNK_BYTES: usize = 64 << 10;

/// Limits creating or verifying a backup to 5 % of a CPU core, so that it does not delay requests.
const SLOWDOWN: u32 = 20;

/// Number of backup records verified between two throttling pauses.
const VERIFIED_AT_ONCE: u64 = 2_048;

/// The metadata at the start of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupHeader {
    /// The id of the source cluster.
    pub cluster: ClusterId,
    /// The cluster version of the source cluster: see [`evermind_lock::cluster_version`].
    pub cluster_version: u8,
    /// The backup's last applied log entry, and the membership and cluster time as of that entry.
    pub state: StateMeta,
    /// The creation time, or for a rescued state the time of its last entry, in Unix ms.
    pub wall_ms: u64,
    /// The number of members in the source cluster.
    pub members: u32,
    /// The version of the binary that wrote the backup.
    pub version: String,
}

/// The fields of a [`BackupHeader`] that do not come from the lock table.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "see `BackupHeader`")]
pub struct BackupOrigin {
    pub cluster: ClusterId,
    pub wall_ms: u64,
    pub version: String,
}

/// A backup as a stream of bytes. It contains the table as of the stream's creation.
pub struct BackupStream {
    executor: Arc<dyn BlockingExecutor>,
    /// The state of the encoder; `None` after the last chunk.
    rest: Option<Rest>,
}

struct Rest {
    writer: SnapshotWriter<Vec<u8>>,
    records: Box<dyn Iterator<Item = (RecordKey, Record)> + Send>,
}

impl StateMachineHandle {
    /// Starts a backup of the table as it is now.
    pub fn backup(
        &self,
        origin: BackupOrigin,
        executor: Arc<dyn BlockingExecutor>,
    ) -> BackupStream {
        let StateView { meta, records } = self.0.view();
        let header = BackupHeader {
            cluster: origin.cluster,
            cluster_version: records.cluster_version(),
            state: meta,
            wall_ms: origin.wall_ms,
            members: u32::try_from(records.members()).expect("the member count fits u32"),
            version: origin.version,
        };
        let writer = SnapshotWriter::start(Vec::new(), BACKUP, &header).expect(IN_MEMORY);
        BackupStream {
            executor,
            rest: Some(Rest {
                writer,
                records: Box::new(records.into_records()),
            }),
        }
    }
}

const IN_MEMORY: &str = "a write to memory succeeds";

impl BackupStream {
    /// Returns the next chunk, or `None` at the end. Not cancel-safe: after a cancellation the
    /// stream ends early, and the backup fails verification.
    pub async fn next(&mut self) -> Option<Bytes> {
        let rest = self.rest.take()?;
        let executor = Arc::clone(&self.executor);
        let encoded = offload(&*self.executor, "backup", move || {
            let mut throttle = executor.throttle(SLOWDOWN);
            let encoded = rest.encode();
            throttle();
            encoded
        });
        let (bytes, rest) = encoded.await;
        self.rest = rest;
        Some(bytes)
    }

    /// Writes the remaining chunks to `file` without a throttle, and syncs it. Blocks.
    pub(crate) fn write_to(mut self, file: &dyn DiskFile) -> io::Result<()> {
        let mut offset = 0;
        while let Some(rest) = self.rest.take() {
            let (bytes, rest) = rest.encode();
            write_all_at(file, &bytes, offset)?;
            offset += bytes.len() as u64;
            self.rest = rest;
        }
        file.sync_data()
    }
}

impl Rest {
    fn encode(mut self) -> (Bytes, Option<Self>) {
        while self.writer.out().len() < CHUNK_BYTES {
            let Some((key, record)) = self.records.next() else {
                let end = self.writer.finish().expect(IN_MEMORY);
                return (end.into(), None);
            };
            let record = RawRecord::new(&key, &record);
            self.writer.push(&record).expect(IN_MEMORY);
        }
        let bytes = std::mem::take(self.writer.out());
        (bytes.into(), Some(self))
    }
}

/// A backup in a file.
pub struct BackupFile {
    file: Arc<dyn DiskFile>,
    header: BackupHeader,
}

impl BackupFile {
    /// Opens a file and reads its header. Blocks.
    ///
    /// # Errors
    /// If the file is not a backup, its header is damaged, or this binary does not support it.
    pub fn open(path: &Path) -> Result<Self, SnapshotError> {
        Self::of(RealDisk::open_for_reading(path)?)
    }

    /// Reads the header of a backup in memory, such as one from a pipe.
    ///
    /// # Errors
    /// If the bytes are not a backup, the header is damaged, or this binary does not support it.
    pub fn from_bytes(bytes: Vec<u8>) -> Result<Self, SnapshotError> {
        Self::of(Arc::new(MemoryFile::new(bytes)))
    }

    fn of(file: Arc<dyn DiskFile>) -> Result<Self, SnapshotError> {
        let (header, _) = read(&*file)?;
        codec::check_version(header.cluster_version)?;
        if header.cluster_version < CLUSTER_VERSION_MIN {
            return Err(Unsupported::TooOld.into());
        }
        Ok(Self { file, header })
    }

    /// Returns the backup's header.
    pub fn header(&self) -> &BackupHeader {
        &self.header
    }

    /// Returns the size of the backup in bytes. Fails on an I/O error.
    pub fn bytes(&self) -> io::Result<u64> {
        self.file.len()
    }

    /// Returns the bytes of the backup, in chunks of `chunk_bytes` (at least 1). The last chunk may
    /// be shorter. Blocks. Fails on an I/O error.
    pub fn chunks(
        &self,
        chunk_bytes: usize,
    ) -> io::Result<impl Iterator<Item = io::Result<Vec<u8>>>> {
        let len = self.bytes()?;
        Ok((0..len).step_by(chunk_bytes).map(move |offset| {
            let left = usize::try_from(len - offset).unwrap_or(usize::MAX);
            let mut chunk = vec![0; left.min(chunk_bytes)];
            read_exact_at(&*self.file, &mut chunk, offset)?;
            Ok(chunk)
        }))
    }

    /// Verifies the backup's checksums, record count and digest; fails if it is damaged or
    /// unreadable. Blocks. Uses at most 5 % of a CPU core, to avoid slowing a local node.
    pub fn verify(&self) -> Result<(), SnapshotError> {
        let (_, mut reader) = read(&*self.file)?;
        let mut throttle = ThreadExecutor.throttle(SLOWDOWN);
        let mut records = 0;
        while reader.next()?.is_some() {
            records += 1;
            if records % VERIFIED_AT_ONCE == 0 {
                throttle();
            }
        }
        Ok(())
    }

    /// Loads the lock table from the backup, which may also be of commit 73bac7b8. Blocks.
    ///
    /// # Errors
    /// If the backup is damaged or unreadable, this binary does not support it, or its records do
    /// not form a valid lock table.
    pub fn load(&self) -> Result<LockTable, SnapshotError> {
        let table = match file::load(read(&*self.file)?.1, record::decode) {
            // The records before the failure may have been misread, so all are read again.
            Err(SnapshotError::Unsupported(Unsupported::Layout))
                if self.header.cluster_version == CLUSTER_VERSION_5 =>
            {
                file::load(read(&*self.file)?.1, migration::decode)
            }
            loaded => loaded,
        }?;
        // The restored cluster continues from these values.
        let last = self.header.state.last_applied.iter();
        let mut counters = last
            .flat_map(|last| [last.term, last.index])
            .chain([table.now_ms()]);
        match counters.find(|counter| *counter > COUNTER_MAX) {
            Some(counter) => Err(RestoreError::Counter(counter).into()),
            None => Ok(table),
        }
    }
}

fn read(file: &dyn DiskFile) -> Result<(BackupHeader, SnapshotReader<'_>), SnapshotError> {
    SnapshotReader::start_with(file, BACKUP, "not a backup")
}
