//! The disk of a node: its content, its speed, and every log segment that it ever had.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use evermind_storage::blocking::{BlockingExecutor, Signal};
use evermind_storage::data_dir::Mark;
use evermind_storage::testing::{InlineExecutor, MemoryTables, Op, SimDisk};

use crate::rng::Rng;

/// The data directory of every node, each on its own disk.
pub const DATA_DIR: &str = "/data";

/// The unit in which a disk writes atomically.
const SECTOR_BYTES: usize = 512;

/// Share of power cuts that also damage the history file, in parts per thousand.
const HISTORY_DAMAGE_PER_MILLE: u64 = 500;

/// Segments that a node has removed, by name. Their entries are still part of the committed log.
pub type Archive = BTreeMap<String, Vec<u8>>;

type Rows = Vec<(Vec<u8>, Vec<u8>)>;

/// The [`Pace::stall_ms`] of a frozen file system: no step completes until the pace changes.
pub const HANG_MS: u64 = u64::MAX;

/// The latency of a simulated disk.
#[derive(Debug, Clone, Copy)]
pub struct Pace {
    /// The maximum delay of one step, in ms.
    pub slow_ms: u64,
    /// Share of steps that are delayed, in parts per thousand.
    pub slow_per_mille: u64,
    /// An additional delay of every step in ms, to simulate a stall. See also [`HANG_MS`].
    pub stall_ms: u64,
}

/// A part of the data directory that can be damaged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// The newest segment of the log.
    Log,
    /// The newest snapshot.
    Snapshot,
    /// The checkpoint of the lock table.
    Table,
}

/// Damaged bytes, and where they are.
#[derive(Debug, Clone)]
pub struct Damage {
    part: Part,
    /// A path, or the key of a row.
    at: Vec<u8>,
    bytes: Vec<u8>,
}

/// A copy of a whole disk.
#[derive(Clone)]
pub struct DiskCopy {
    disk: SimDisk,
    rows: Rows,
}

/// The simulated disk of a node. Clones share their state.
#[derive(Clone)]
pub struct HostDisk {
    disk: Arc<Mutex<SimDisk>>,
    tables: MemoryTables,
    /// An earlier checkpoint, which a power cut may bring back.
    saved: Arc<Mutex<Rows>>,
    archive: Arc<Mutex<Archive>>,
    pace: Arc<Mutex<Pace>>,
    stalls: Arc<AtomicU64>,
    rng: Rng,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn table_dir() -> PathBuf {
    Path::new(DATA_DIR).join("table")
}

impl HostDisk {
    /// An empty disk.
    pub fn new(rng: Rng) -> Self {
        let disk = Self {
            disk: Arc::new(Mutex::new(SimDisk::default())),
            tables: MemoryTables::default(),
            saved: Arc::default(),
            archive: Arc::default(),
            pace: Arc::new(Mutex::new(Pace {
                slow_ms: 3,
                slow_per_mille: 200,
                stall_ms: 0,
            })),
            stalls: Arc::default(),
            rng,
        };
        disk.keep_segments();
        disk
    }

    /// The files, as the current process sees them.
    pub fn now(&self) -> SimDisk {
        lock(&self.disk).clone()
    }

    /// The store that holds the node's checkpoints.
    pub fn tables(&self) -> MemoryTables {
        self.tables.clone()
    }

    /// The log segments that were removed so far.
    pub fn archive(&self) -> Archive {
        lock(&self.archive).clone()
    }

    /// The number of steps that were stalled.
    pub fn stalls(&self) -> u64 {
        self.stalls.load(Ordering::Relaxed)
    }

    /// Changes the disk's latency.
    pub fn set_pace(&self, change: impl FnOnce(&mut Pace)) {
        change(&mut lock(&self.pace));
    }

    /// Simulates the kill of the node's process. Unsynced writes survive.
    pub fn killed(&self) {
        let mut disk = lock(&self.disk);
        *disk = disk.kill();
        drop(disk);
        self.keep_segments();
    }

    /// Simulates a power cut: a random part of the unsynced writes is lost, and the checkpoint is
    /// kept, rolled back or lost. Returns the number of unsynced sectors and directory entries.
    pub fn power_cut(&self) -> u64 {
        let mut disk = lock(&self.disk);
        let unsynced = disk.unsynced();
        *disk = disk.power_cut(self.rng.number());
        drop(disk);
        let table = table_dir();
        match self.rng.between(0, 2) {
            0 => {}
            1 => self.tables.restore(&table, lock(&self.saved).clone()),
            _ => self.tables.restore(&table, Vec::new()),
        }
        if self.rng.chance(HISTORY_DAMAGE_PER_MILLE) {
            self.damage_history();
        }
        self.keep_segments();
        unsynced
    }

    /// Flips a bit of the history file. Unlike other damage, this must never affect a lock.
    fn damage_history(&self) {
        let disk = self.now();
        let path = Path::new(DATA_DIR).join("history");
        if disk.files().contains(&path) {
            let mut bytes = disk.contents(&path);
            self.flip(&mut bytes, |_| true);
            disk.set_contents(&path, bytes);
        }
    }

    /// Saves the current checkpoint, so that a power cut can roll back to it.
    pub fn save_table(&self) {
        if !self.is_marked_removed() {
            *lock(&self.saved) = self.tables.save(&table_dir());
        }
    }

    /// Returns `true` if the next start sets the data aside.
    pub fn is_marked_removed(&self) -> bool {
        self.now()
            .files()
            .contains(&Mark::Removed.path_in(Path::new(DATA_DIR)))
    }

    /// Forgets the removed segments and the earlier checkpoint of a node that left the cluster.
    pub fn forget_node(&self) {
        lock(&self.archive).clear();
        lock(&self.saved).clear();
    }

    /// Copies the whole disk.
    pub fn copy(&self) -> DiskCopy {
        DiskCopy {
            disk: self.now().fork(),
            rows: self.tables.save(&table_dir()),
        }
    }

    /// Replaces the disk with a copy, until [`HostDisk::restore`]. Writes to the
    /// replacement are not part of the committed log. No process may be running.
    pub fn replace(&self, copy: DiskCopy) {
        *lock(&self.disk) = copy.disk;
        self.tables.restore(&table_dir(), copy.rows);
    }

    /// Puts the node's own disk back, as it was when the copy was made. Only while no process runs.
    pub fn restore(&self, copy: DiskCopy) {
        self.replace(copy);
        self.keep_segments();
    }

    /// Damages a part of the data directory: one bit of a file, or one row of the checkpoint.
    /// Returns `None` if there is nothing to damage.
    pub fn damage(&self, part: Part) -> Option<Damage> {
        if part == Part::Table {
            let mut rows = self.tables.save(&table_dir());
            let full: Vec<usize> = (0..rows.len()).filter(|at| rows[*at].1.len() > 1).collect();
            let row = self.pick(&full)?;
            let (at, bytes) = &mut rows[row];
            // Overwrite the row: the in-memory store has no checksums to detect a bit flip. Keep
            // its version byte, or the row would count as intact and written by a newer binary.
            bytes[1..].fill(0xff);
            let damage = Damage {
                part,
                at: at.clone(),
                bytes: bytes.clone(),
            };
            self.tables.restore(&table_dir(), rows);
            return Some(damage);
        }
        let disk = self.now();
        let path = disk.files().into_iter().rfind(|path| match part {
            Part::Log => {
                path.starts_with(Path::new(DATA_DIR).join("wal"))
                    && path.extension().is_some_and(|end| end == "wal")
            }
            _ => path.starts_with(Path::new(DATA_DIR).join("snapshot")),
        })?;
        let mut bytes = disk.contents(&path);
        // A sector with only one non-zero byte is indistinguishable from a torn write of zeros.
        let ones = |sector: &[u8]| sector.iter().filter(|byte| **byte != 0).count();
        let is_written: Vec<bool> = bytes.chunks(SECTOR_BYTES).map(|s| ones(s) > 1).collect();
        self.flip(&mut bytes, |at| is_written[at / SECTOR_BYTES])?;
        disk.set_contents(&path, bytes.clone());
        let at = path.to_string_lossy().into_owned().into_bytes();
        Some(Damage { part, at, bytes })
    }

    /// Flips a bit of a byte that is not zero and that `may` accepts.
    fn flip(&self, bytes: &mut [u8], may: impl Fn(usize) -> bool) -> Option<()> {
        let written = (0..bytes.len()).filter(|at| bytes[*at] != 0 && may(*at));
        let at = self.pick(&written.collect::<Vec<_>>())?;
        bytes[at] ^= 1 << self.rng.between(0, 7);
        Some(())
    }

    fn pick(&self, from: &[usize]) -> Option<usize> {
        (!from.is_empty()).then(|| self.rng.pick(from))
    }

    /// Returns `true` if the damaged bytes are still on the disk, unrepaired.
    pub fn has(&self, damage: &Damage) -> bool {
        if damage.part == Part::Table {
            let rows = self.tables.save(&table_dir());
            return rows.contains(&(damage.at.clone(), damage.bytes.clone()));
        }
        let path = PathBuf::from(String::from_utf8_lossy(&damage.at).into_owned());
        let disk = self.now();
        disk.files().contains(&path) && disk.contents(&path) == damage.bytes
    }

    /// Keeps the segments that the node removes from its log.
    fn keep_segments(&self) {
        let disk = self.now();
        let (seen, archive) = (disk.clone(), Arc::clone(&self.archive));
        disk.on_call(move |call| {
            let is_segment = call.path.extension().is_some_and(|end| end == "wal")
                && call.path.starts_with(Path::new(DATA_DIR).join("wal"));
            if call.op == Op::Remove && is_segment && seen.files().contains(&call.path) {
                let name = call.path.file_name().unwrap_or_default();
                let bytes = seen.contents(&call.path);
                lock(&archive).insert(name.to_string_lossy().into_owned(), bytes);
            }
        });
    }
}

/// Runs the blocking work of a node as tasks that take the time of the disk.
impl BlockingExecutor for HostDisk {
    fn run_on_signal(
        &self,
        _name: &'static str,
        signal: Arc<Signal>,
        mut step: Box<dyn FnMut() -> ControlFlow<()> + Send>,
    ) {
        let disk = self.clone();
        tokio::spawn(async move {
            loop {
                signal.notified().await;
                disk.takes_time().await;
                if step().is_break() {
                    return;
                }
            }
        });
    }

    fn spawn(&self, _name: &'static str, job: Box<dyn FnOnce() + Send>) {
        let disk = self.clone();
        tokio::spawn(async move {
            disk.takes_time().await;
            job();
        });
    }

    fn notify_after(&self, delay: Duration, signal: Arc<Signal>) {
        InlineExecutor.notify_after(delay, signal);
    }
}

impl HostDisk {
    async fn takes_time(&self) {
        let pace = *lock(&self.pace);
        let mut wait_ms = pace.stall_ms;
        if wait_ms > 0 {
            self.stalls.fetch_add(1, Ordering::Relaxed);
        }
        if wait_ms == HANG_MS {
            while lock(&self.pace).stall_ms == HANG_MS {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            wait_ms = 0;
        }
        if self.rng.chance(pace.slow_per_mille) {
            wait_ms += self.rng.between(1, pace.slow_ms);
        }
        if wait_ms > 0 {
            tokio::time::sleep(Duration::from_millis(wait_ms)).await;
        }
    }
}
