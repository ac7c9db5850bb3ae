//! The contents of a simulated disk, both synced and unsynced.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::{Fault, Hook};
use crate::disk::parent_dir;

/// The unit of atomic writes, in bytes.
pub(super) const SECTOR_BYTES: usize = 512;

#[derive(Clone, Default)]
pub(super) struct World {
    pub(super) generation: u64,
    pub(super) files: BTreeMap<u64, Content>,
    /// The last path of each file.
    pub(super) paths: BTreeMap<u64, PathBuf>,
    pub(super) next_file: u64,
    pub(super) names: BTreeMap<PathBuf, u64>,
    pub(super) dirs: BTreeSet<PathBuf>,
    pub(super) durable_names: BTreeMap<PathBuf, u64>,
    pub(super) durable_dirs: BTreeSet<PathBuf>,
    /// Directory changes since the last sync of their directory, in order.
    pub(super) changes: Vec<Change>,
    pub(super) calls: u64,
    pub(super) faults: BTreeMap<u64, Fault>,
    pub(super) faults_hit: u64,
    pub(super) full: bool,
    pub(super) off: bool,
    pub(super) lies: bool,
    pub(super) hook: Option<Hook>,
}

#[derive(Clone, Default)]
pub(super) struct Content {
    pub(super) live: Vec<u8>,
    pub(super) durable: Vec<u8>,
    /// Sectors that were written since the last sync.
    pub(super) dirty: BTreeSet<usize>,
}

#[derive(Clone)]
pub(super) struct Change {
    dir: PathBuf,
    what: NameChange,
}

#[derive(Clone)]
pub(super) enum NameChange {
    Dir(PathBuf),
    Link(PathBuf, u64),
    Unlink(PathBuf, u64),
    Rename(PathBuf, PathBuf, u64),
}

/// A splitmix64 generator.
pub(super) struct Dice(pub(super) u64);

impl Dice {
    pub(super) fn coin(&mut self) -> bool {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        (z ^ (z >> 31)) & 1 == 1
    }
}

fn copy_sector(from: &[u8], to: &mut [u8], sector: usize) {
    let start = sector * SECTOR_BYTES;
    let end = (start + SECTOR_BYTES).min(from.len()).min(to.len());
    if start < end {
        to[start..end].copy_from_slice(&from[start..end]);
    }
}

/// Truncates, or appends zeros. `Vec::resize` writes each byte singly in a debug build.
fn resize(bytes: &mut Vec<u8>, len: usize) {
    bytes.truncate(len);
    bytes.append(&mut vec![0; len - bytes.len()]);
}

impl Content {
    pub(super) fn write(&mut self, bytes: &[u8], offset: usize) {
        let end = offset + bytes.len();
        if end > self.live.len() {
            resize(&mut self.live, end);
        }
        self.live[offset..end].copy_from_slice(bytes);
        if !bytes.is_empty() {
            self.dirty
                .extend(offset / SECTOR_BYTES..=(end - 1) / SECTOR_BYTES);
        }
    }

    pub(super) fn set_len(&mut self, len: usize) {
        let kept = self.live.len().min(len);
        resize(&mut self.live, len);
        self.dirty
            .extend(kept / SECTOR_BYTES..len.div_ceil(SECTOR_BYTES));
    }

    /// Makes each dirty sector durable if `keep` returns true for it.
    pub(super) fn sync(&mut self, mut keep: impl FnMut() -> bool) {
        if keep() {
            resize(&mut self.durable, self.live.len());
        }
        for sector in std::mem::take(&mut self.dirty) {
            if keep() {
                copy_sector(&self.live, &mut self.durable, sector);
            }
        }
    }
}

impl World {
    /// Simulates a power cut. `seed` decides which unsynced changes survive.
    pub(super) fn power_cut(&mut self, seed: u64) {
        let mut dice = Dice(seed);
        for Change { what, .. } in std::mem::take(&mut self.changes) {
            if dice.coin() {
                self.apply(what);
            }
        }
        self.dirs.clone_from(&self.durable_dirs);
        let dirs = &self.dirs;
        self.durable_names
            .retain(|path, _| dirs.contains(parent_dir(path)));
        self.names.clone_from(&self.durable_names);
        for content in self.files.values_mut() {
            content.sync(|| dice.coin());
            content.live.clone_from(&content.durable);
        }
    }

    /// Starts a new process: old handles become invalid and pending faults are dropped.
    pub(super) fn restart(&mut self) {
        self.generation += 1;
        self.faults.clear();
        (self.full, self.off, self.hook) = (false, false, None);
        let pending = self.changes.iter().filter_map(|change| match change.what {
            NameChange::Link(_, file) | NameChange::Rename(_, _, file) => Some(file),
            NameChange::Dir(_) | NameChange::Unlink(..) => None,
        });
        let named = self.names.values().chain(self.durable_names.values());
        let reachable: BTreeSet<u64> = named.copied().chain(pending).collect();
        self.files.retain(|id, _| reachable.contains(id));
        self.paths.retain(|id, _| reachable.contains(id));
    }

    pub(super) fn sync_dir(&mut self, dir: &Path) {
        for change in std::mem::take(&mut self.changes) {
            if change.dir == dir {
                self.apply(change.what);
            } else {
                self.changes.push(change);
            }
        }
    }

    fn apply(&mut self, change: NameChange) {
        let names = &mut self.durable_names;
        match change {
            NameChange::Dir(path) => drop(self.durable_dirs.insert(path)),
            NameChange::Link(path, file) => drop(names.insert(path, file)),
            NameChange::Unlink(path, file) => {
                if names.get(&path) == Some(&file) {
                    names.remove(&path);
                }
            }
            NameChange::Rename(from, to, file) => {
                if names.get(&from) == Some(&file) {
                    names.remove(&from);
                }
                names.insert(to, file);
            }
        }
    }

    pub(super) fn change(&mut self, dir: &Path, what: NameChange) {
        let dir = dir.to_owned();
        self.changes.push(Change { dir, what });
    }

    pub(super) fn file(&mut self, id: u64) -> &mut Content {
        self.files.get_mut(&id).expect("an open file exists")
    }
}
