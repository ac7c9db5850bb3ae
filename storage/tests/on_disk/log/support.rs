//! Helpers for the tests of the log: a simulated disk, small segments and distinguishable entries.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use evermind_lock::command::{Action, Command, Initialize, Stamp};
use evermind_storage::log::{LogOpenError, LogOptions, LogStore};
use evermind_storage::testing::{InlineExecutor, SimDisk};
use evermind_storage::types::{Entry, LogId, Proposal, TypeConfig};
use openraft::EntryPayload;
use openraft::storage::{IOFlushed, RaftLogReader, RaftLogStorage};
use openraft::type_config::TypeConfigExt;
use tokio::sync::oneshot;

pub(crate) fn dir() -> PathBuf {
    PathBuf::from("/data/wal")
}

/// Segments of sixteen sectors, frames of up to six, and a cache of a few entries.
pub(crate) fn small() -> LogOptions {
    LogOptions {
        segment_bytes: 8 << 10,
        frame_bytes_max: 3 << 10,
        cache_bytes_max: 300,
    }
}

/// Runs a test on a single-threaded runtime, so that it is deterministic.
pub(crate) fn run<F: Future>(test: F) -> F::Output {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().start_paused(true);
    runtime.build().unwrap().block_on(test)
}

/// Opens the log of a simulated disk. Must be called within a runtime.
pub(crate) fn open(disk: &SimDisk) -> Result<LogStore, LogOpenError> {
    open_with(disk, small())
}

pub(crate) fn open_with(disk: &SimDisk, options: LogOptions) -> Result<LogStore, LogOpenError> {
    LogStore::open(
        &dir(),
        Arc::new(disk.clone()),
        Arc::new(InlineExecutor),
        options,
    )
}

pub(crate) fn id(term: u64, index: u64) -> LogId {
    LogId::new_term_index(term, index)
}

/// Returns an entry of about `bytes` bytes.
pub(crate) fn entry(term: u64, index: u64, bytes: usize) -> Entry {
    let payload = if bytes == 0 {
        EntryPayload::Blank
    } else {
        EntryPayload::Normal(Proposal {
            stamp: Stamp {
                cluster_ms: index,
                term,
                wall_ms: 1_700_000_000_000 + index,
            },
            command: Arc::new(Command {
                operation: None,
                action: Action::Initialize(Initialize {
                    cluster_version: 5,
                    global_prefix: "x".repeat(bytes),
                    members: BTreeMap::new(),
                    first_token: 0,
                    hold_off_ms: 0,
                }),
            }),
        })
    };
    Entry {
        log_id: id(term, index),
        payload,
    }
}

/// Appends entries. The receiver gets the result once they are on disk.
pub(crate) async fn append(
    log: &mut LogStore,
    entries: Vec<Entry>,
) -> std::io::Result<oneshot::Receiver<std::io::Result<()>>> {
    let (sender, ack) = TypeConfig::oneshot();
    log.append(entries, IOFlushed::signal(sender)).await?;
    Ok(ack)
}

/// Appends entries, and panics unless they reach the disk.
pub(crate) async fn append_synced(log: &mut LogStore, entries: Vec<Entry>) {
    let ack = append(log, entries).await.unwrap();
    ack.await.unwrap().unwrap();
}

pub(crate) async fn entries(log: &mut LogStore) -> std::io::Result<Vec<Entry>> {
    log.get_log_reader().await.try_get_log_entries(..).await
}

/// Returns the segments on a disk, oldest first.
pub(crate) fn segments(disk: &SimDisk) -> Vec<PathBuf> {
    let is_segment = |path: &PathBuf| path.extension().is_some_and(|suffix| suffix == "wal");
    disk.files().into_iter().filter(is_segment).collect()
}

/// Returns whether the log was refused because of damage in this file.
pub(crate) fn refused(opened: Result<LogStore, LogOpenError>, file: &Path) -> bool {
    matches!(opened, Err(LogOpenError::Damaged { path, .. }) if path == file)
}

/// A splitmix64 generator.
pub(crate) struct Rng(pub(crate) u64);

impl Rng {
    pub(crate) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^ (z >> 31)
    }

    pub(crate) fn below(&mut self, end: u64) -> u64 {
        self.next() % end
    }

    pub(crate) fn pick<'a, T>(&mut self, from: &'a [T]) -> &'a T {
        let at = self.below(from.len() as u64);
        &from[usize::try_from(at).unwrap()]
    }

    /// Returns true once in `times` calls, on average.
    pub(crate) fn once_in(&mut self, times: u64) -> bool {
        self.below(times) == 0
    }
}
