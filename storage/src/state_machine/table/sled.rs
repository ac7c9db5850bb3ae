//! The sled table engine.

use std::fs::{File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use super::chunked::Chunked;
use super::{Scan, TableEngine, TableError, TableStore, WriteBatch, is_full};
use crate::disk::{Disk as _, RealDisk, parent_dir};

/// Size of sled's page cache. Only the checkpointer reads from sled; requests read from memory.
const CACHE_BYTES: u64 = 2 << 20;
/// Timeout for sled's threads to release a table that this process has closed.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The number of damaged directories to keep.
const ASIDE_MAX: usize = 2;

/// The checkpoint storage engine based on sled 0.34. sled does not sync the disk on a flush, and
/// may panic on a damaged directory. Both are acceptable, because a checkpoint can be rebuilt.
#[derive(Debug, Clone, Copy, Default)]
pub struct SledTables;

impl SledTables {
    /// The name of the file in which sled keeps its pages.
    pub(crate) const FILE: &str = "db";
}

struct SledTable {
    db: Option<sled::Db>,
    dir: PathBuf,
}

impl SledTable {
    fn db(&self) -> &sled::Db {
        self.db.as_ref().expect("the database is open until `drop`")
    }
}

/// Leaves the database open if its file cannot be synced. Closing it would make sled panic, which
/// would abort the process before the node could report the disk error.
impl Drop for SledTable {
    fn drop(&mut self) {
        let synced = File::open(self.dir.join(SledTables::FILE)).and_then(|file| file.sync_all());
        if let Err(error) = synced {
            tracing::warn!(%error, "the checkpoint of the lock table was not closed cleanly; it is rebuilt if necessary");
            std::mem::forget(self.db.take());
        }
    }
}

impl From<sled::Error> for TableError {
    fn from(error: sled::Error) -> Self {
        match error {
            sled::Error::Io(error) => error.into(),
            error => Self::new(error),
        }
    }
}

impl TableEngine for SledTables {
    fn open(&self, dir: &Path) -> Result<Box<dyn TableStore>, TableError> {
        wait_until_closed(dir)?;
        let db = sled::Config::new()
            .path(dir)
            .cache_capacity(CACHE_BYTES)
            // The checkpointer flushes explicitly, once per checkpoint.
            .flush_every_ms(None)
            .open()?;
        Ok(Box::new(Chunked(SledTable {
            db: Some(db),
            dir: dir.to_owned(),
        })))
    }

    fn set_aside(&self, dir: &Path) -> io::Result<Option<PathBuf>> {
        if !std::fs::exists(dir)? {
            return Ok(None);
        }
        // Delete the oldest ones first, so that there are never more than the limit.
        let aside = aside_numbers(dir)?;
        let next = aside.last().map_or(1, |last| last + 1);
        let excess = (aside.len() + 1).saturating_sub(ASIDE_MAX);
        for old in &aside[..excess] {
            std::fs::remove_dir_all(aside_path(dir, *old))?;
        }
        let to = aside_path(dir, next);
        std::fs::rename(dir, &to)?;
        RealDisk.sync_dir(parent_dir(dir))?;
        Ok(Some(to))
    }

    fn delete(&self, dir: &Path) -> io::Result<()> {
        // sled's threads may keep the file open for a moment, and with it the space.
        wait_until_closed(dir).map_err(io::Error::other)?;
        for number in aside_numbers(dir)? {
            std::fs::remove_dir_all(aside_path(dir, number))?;
        }
        std::fs::remove_dir_all(dir)?;
        RealDisk.sync_dir(parent_dir(dir))
    }
}

fn aside_path(dir: &Path, number: u64) -> PathBuf {
    dir.with_added_extension(format!("broken-{number}"))
}

/// Returns the numbers of the checkpoints that were set aside from `dir`, oldest first.
fn aside_numbers(dir: &Path) -> io::Result<Vec<u64>> {
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    let prefix = format!("{name}.broken-");
    let names = RealDisk.list(parent_dir(dir))?;
    let numbers = names
        .iter()
        .filter_map(|name| name.strip_prefix(&prefix)?.parse().ok());
    let mut numbers: Vec<u64> = numbers.collect();
    numbers.sort_unstable();
    Ok(numbers)
}

/// Waits up to [`CLOSE_TIMEOUT`] for sled's file lock, which sled's threads may hold briefly after
/// a close. Checked before opening, because sled reports a locked file as if it were damaged.
fn wait_until_closed(dir: &Path) -> Result<(), TableError> {
    let file = match File::options()
        .read(true)
        .write(true)
        .open(dir.join(SledTables::FILE))
    {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error.into()),
    };
    let deadline = Instant::now() + CLOSE_TIMEOUT;
    loop {
        match file.try_lock() {
            // If another thread is starting a process, that process shares the lock until its `exec`.
            // Closing the file would then not release the lock for sled.
            Ok(()) => return Ok(file.unlock()?),
            Err(TryLockError::WouldBlock) if Instant::now() < deadline => {
                std::thread::sleep(Duration::from_millis(5));
            }
            Err(TryLockError::WouldBlock) => return Err(TableError::InUse),
            Err(TryLockError::Error(error)) => return Err(TableError::new(error)),
        }
    }
}

impl TableStore for SledTable {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, TableError> {
        Ok(self.db().get(key)?.map(|value| value.to_vec()))
    }

    fn scan(&self) -> Scan<'_> {
        Box::new(self.db().iter().map(|entry| {
            let (key, value) = entry?;
            Ok((key.to_vec(), value.to_vec()))
        }))
    }

    fn apply(&mut self, batch: WriteBatch) -> Result<(), TableError> {
        let mut changes = sled::Batch::default();
        for (key, value) in batch.changes {
            match value {
                Some(value) => changes.insert(key, value),
                None => changes.remove(key),
            }
        }
        Ok(self.db().apply_batch(changes)?)
    }

    fn set(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) -> Result<(), TableError> {
        match value {
            Some(value) => self.db().insert(key, value)?,
            None => self.db().remove(key)?,
        };
        Ok(())
    }

    fn clear(&mut self) -> Result<(), TableError> {
        Ok(self.db().clear()?)
    }

    fn modified(&self) -> Option<SystemTime> {
        let file = self.dir.join(SledTables::FILE);
        file.metadata().ok()?.modified().ok()
    }

    fn is_disk_full(&self) -> bool {
        is_full(&RealDisk, &self.dir)
    }

    fn flush(&mut self) -> Result<(), TableError> {
        self.db().flush()?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_child_process_does_not_keep_the_lock_of_the_wait() {
        let dir = tempfile::tempdir().unwrap();
        let sleds_file = File::create(dir.path().join(SledTables::FILE)).unwrap();
        let children = std::thread::spawn(|| {
            for _ in 0..200 {
                std::process::Command::new("true").status().unwrap();
            }
        });
        while !children.is_finished() {
            wait_until_closed(dir.path()).unwrap();
            sleds_file.try_lock().unwrap();
            sleds_file.unlock().unwrap();
        }
        children.join().unwrap();
    }

    #[test]
    fn a_small_change_of_a_large_record_is_a_small_write() {
        let dir = tempfile::tempdir().unwrap();
        let mut table = Chunked(SledTable {
            db: Some(sled::open(dir.path()).unwrap()),
            dir: dir.path().to_owned(),
        });
        let stored = |table: &SledTable| -> std::collections::BTreeSet<_> {
            table.scan().map(Result::unwrap).collect()
        };
        // Large enough for its list of hashes to be chunked too.
        let mut value: Vec<u8> = (1..100_000)
            .flat_map(|n| format!("holder {n}").into_bytes())
            .collect();
        table.set(vec![1], Some(value.clone())).unwrap();
        let before = stored(&table.0);

        value.drain(5_000..5_011);
        table.set(vec![1], Some(value.clone())).unwrap();
        table.flush().unwrap();
        let written = stored(&table.0).difference(&before).count();
        assert!((1..10).contains(&written), "{written} of {}", before.len());
        assert_eq!(dir.path().join("blobs").read_dir().unwrap().count(), 0);
        assert!(table.scan().map(Result::unwrap).eq([(vec![1], value)]));

        table.set(vec![1], None).unwrap();
        assert!(stored(&table.0).is_empty());
    }
}
