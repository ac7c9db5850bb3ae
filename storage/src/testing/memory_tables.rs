//! An in-memory table engine. Tables outlive a simulated process and can be lost on demand.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use crate::state_machine::{Scan, TableEngine, TableError, TableStore, WriteBatch};

type Map = BTreeMap<Vec<u8>, Vec<u8>>;

/// In-memory checkpoint stores, by directory. Clones share them across simulated restarts.
#[derive(Debug, Clone, Default)]
pub struct MemoryTables(Arc<Mutex<BTreeMap<PathBuf, Map>>>);

struct MemoryTable {
    tables: MemoryTables,
    dir: PathBuf,
}

impl MemoryTables {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<PathBuf, Map>> {
        self.0.lock()
    }

    /// Returns a copy of the records of a table.
    pub fn save(&self, dir: &Path) -> Vec<(Vec<u8>, Vec<u8>)> {
        let tables = self.lock();
        let map = tables.get(dir).cloned().unwrap_or_default();
        map.into_iter().collect()
    }

    /// Replaces the records of the checkpoint in `dir`. To simulate a power cut, pass the result of
    /// an earlier [`save`](Self::save), or an empty list.
    pub fn restore(&self, dir: &Path, saved: Vec<(Vec<u8>, Vec<u8>)>) {
        self.lock().insert(dir.into(), saved.into_iter().collect());
    }
}

impl TableEngine for MemoryTables {
    fn open(&self, dir: &Path) -> Result<Box<dyn TableStore>, TableError> {
        self.lock().entry(dir.into()).or_default();
        Ok(Box::new(MemoryTable {
            tables: self.clone(),
            dir: dir.into(),
        }))
    }

    fn set_aside(&self, dir: &Path) -> io::Result<Option<PathBuf>> {
        Ok(self.lock().remove(dir).map(|_| dir.into()))
    }

    fn delete(&self, dir: &Path) -> io::Result<()> {
        self.set_aside(dir).map(drop)
    }
}

impl MemoryTable {
    fn with<T>(&self, use_map: impl FnOnce(&mut Map) -> T) -> T {
        use_map(self.tables.lock().entry(self.dir.clone()).or_default())
    }
}

impl TableStore for MemoryTable {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, TableError> {
        Ok(self.with(|map| map.get(key).cloned()))
    }

    fn scan(&self) -> Scan<'_> {
        Box::new(self.with(|map| map.clone()).into_iter().map(Ok))
    }

    fn apply(&mut self, batch: WriteBatch) -> Result<(), TableError> {
        for (key, value) in batch.changes {
            self.set(key, value)?;
        }
        Ok(())
    }

    fn set(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) -> Result<(), TableError> {
        self.with(|map| match value {
            Some(value) => map.insert(key, value),
            None => map.remove(&key),
        });
        Ok(())
    }

    fn clear(&mut self) -> Result<(), TableError> {
        self.with(Map::clear);
        Ok(())
    }

    fn flush(&mut self) -> Result<(), TableError> {
        Ok(())
    }
}
