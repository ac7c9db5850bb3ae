//! Notices the files that a running node has lost, rebuilds what it can, and saves its state otherwise.
//!
//! Writes to a deleted file still succeed, so such a node looks healthy until it restarts. The same
//! accident often hits every machine, and the memory of the nodes is then the last copy of the state.
//!
//! | lost | result |
//! | --- | --- |
//! | the checkpoint | The next start rebuilds it. |
//! | the snapshot, or its directory | The node builds another, once the disk has room. |
//! | both, without room for a snapshot | The node must stop, and save its state. |
//! | `node`, or a segment of the log | The same. |
//!
//! The state is saved as a backup, because a backup needs no other file of the data directory.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::blocking::{BlockingExecutor, offload};
use crate::data_dir::DataDir;
use crate::disk::{Disk, parent_dir};
use crate::log::LogStore;
use crate::state_machine::{
    BackupStream, SledTables, SnapshotBuilder, SnapshotStore, StateMachine, StateMachineHandle,
};
use crate::types::LogId;

/// Returns the path of the backup that [`save`] writes to the data directory `dir`.
pub fn path(dir: &Path) -> PathBuf {
    dir.join("rescued.backup")
}

/// Checks the files of a running node. An I/O error proves no loss, and is ignored. Cheap to clone.
#[derive(Clone)]
pub struct FileWatch(Arc<Files>);

struct Files {
    disk: Arc<dyn Disk>,
    executor: Arc<dyn BlockingExecutor>,
    dir: PathBuf,
    log: LogStore,
    table: StateMachineHandle,
    snapshots: Arc<SnapshotStore>,
    builder: SnapshotBuilder,
}

impl FileWatch {
    /// Watches the data directory `dir`, in which `log` and `machine` were opened.
    pub fn new(
        disk: Arc<dyn Disk>,
        executor: Arc<dyn BlockingExecutor>,
        dir: &Path,
        log: LogStore,
        machine: &StateMachine,
    ) -> Self {
        Self(Arc::new(Files {
            disk,
            executor,
            dir: dir.to_owned(),
            log,
            table: machine.handle(),
            snapshots: machine.snapshots(),
            builder: machine.snapshot_builder(),
        }))
    }

    /// Rebuilds what it can. Returns a path that is still lost, and that the next start needs.
    pub async fn check(&self) -> Option<PathBuf> {
        if let Some(path) = self.offload(Files::lost_log).await {
            return Some(path);
        }
        if self.repair_snapshot().await {
            return None;
        }
        self.offload(Files::lost_state).await
    }

    /// Works like [`Self::check`], but rebuilds nothing. Also finds damage in the entries that only
    /// the log has, which takes a read of them.
    pub async fn check_before_exit(&self) -> Option<PathBuf> {
        self.offload(|files| {
            let snapshot = files.snapshots.current();
            let snapshot = snapshot.and_then(|snapshot| snapshot.meta().last_applied());
            let lost = files.lost_log().or_else(|| files.lost_state());
            lost.or_else(|| files.log.damaged_segment(files.checkpoint().or(snapshot)))
        })
        .await
    }

    /// Replaces a lost snapshot, if that leaves room for the next segment of the log. Returns `false`
    /// if the snapshot is still lost.
    pub async fn repair_snapshot(&self) -> bool {
        let has_room = self.offload(|files| {
            // Without the directory, the build below fails, and says why.
            let _ = files.snapshots.ensure_dir();
            let lost = files.snapshots.lost()?;
            Some(files.snapshots.has_room(lost.len()))
        });
        let Some(has_room) = has_room.await else {
            return true;
        };
        if !has_room || !self.0.log.reserve_next_segment().await {
            return false;
        }
        let built = self.0.builder.try_build().await;
        built
            .inspect_err(|error| tracing::warn!(%error, "cannot replace the lost snapshot yet"))
            .is_ok()
    }

    async fn offload<T: Send + 'static>(&self, job: fn(&Files) -> T) -> T {
        let files = Arc::clone(&self.0);
        offload(&*self.0.executor, "check-files", move || job(&files)).await
    }
}

impl Files {
    fn lost_log(&self) -> Option<PathBuf> {
        let segment = self.log.lost_segment();
        segment.or_else(|| DataDir::lost_node_file(&*self.disk, &self.dir))
    }

    /// Returns the path of a lost snapshot, if no other file has the state from before the log.
    fn lost_state(&self) -> Option<PathBuf> {
        let snapshot = self.snapshots.lost()?;
        (self.checkpoint() < self.log.purged()).then(|| snapshot.path().to_owned())
    }

    /// Returns the last entry of the checkpoint, unless another process has deleted or changed its file.
    fn checkpoint(&self) -> Option<LogId> {
        let file = DataDir::table_dir(&self.dir).join(SledTables::FILE);
        let (last, written) = self.table.checkpointed()?;
        let is_intact = match self.disk.open(&file) {
            Ok(file) => file.modified() == written,
            Err(error) => error.kind() != io::ErrorKind::NotFound,
        };
        is_intact.then_some(last)
    }
}

/// Durably writes `backup` to [`path`], and creates the directory `dir` if it is missing. Replaces
/// an earlier file atomically. Blocks. Fails on an I/O error.
pub fn save(disk: &dyn Disk, dir: &Path, backup: BackupStream) -> io::Result<()> {
    if !disk.exists(dir)? {
        disk.create_dir_all(dir)?;
        disk.sync_dir(parent_dir(dir))?;
    }
    let saved = path(dir);
    let unfinished = saved.with_extension("new");
    if disk.exists(&unfinished)? {
        disk.remove(&unfinished)?;
    }
    let written = backup.write_to(&*disk.create(&unfinished)?);
    written.inspect_err(|_| drop(disk.remove(&unfinished)))?;
    disk.rename(&unfinished, &saved)?;
    disk.sync_dir(dir)
}
