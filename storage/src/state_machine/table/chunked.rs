//! Stores large values in small chunks, so that a checkpoint writes only what changed.
//!
//! A lock is one record with all its holders and waiters. Chunk boundaries depend on the content
//! (Xia et al. 2020, "The design of fast content-defined chunking"), so a holder that comes or goes
//! changes only the chunks around it.
//!
//! | key | value |
//! | --- | --- |
//! | the record's key | the value; or [`CHUNKED`] and the hashes of its chunks |
//! | [`CHUNK`], the hash of the record's key, the hash of the chunk | the chunk |
//!
//! A list of hashes that is too long is chunked in turn. A hash collision changes the checkpoint's
//! digest, so it costs only a rebuild at the next start.

use std::collections::BTreeSet;

use fastcdc::v2020::FastCDC;
use twox_hash::XxHash3_128;

use super::{Scan, TableError, TableStore, WriteBatch};

/// The largest stored value. sled has up to 17 values in a page. It writes each version of a page
/// above 128 KiB to a file of its own, and deletes those files far too late.
const VALUE_BYTES_MAX: usize = 4096;
/// The first byte of a list of hashes. An encoded record starts with a nonzero version byte.
const CHUNKED: u8 = 0;
/// The first byte of a chunk's key. It sorts after the keys of all records.
const CHUNK: u8 = u8::MAX;
const HASH_BYTES: usize = 16;

/// A store whose values may have any size. No value may start with [`CHUNKED`].
pub(super) struct Chunked<S>(pub(super) S);

fn hash(bytes: &[u8]) -> [u8; HASH_BYTES] {
    XxHash3_128::oneshot(bytes).to_le_bytes()
}

fn chunk_key(key: &[u8], chunk_hash: &[u8]) -> Vec<u8> {
    [&[CHUNK][..], &hash(key), chunk_hash].concat()
}

impl<S: TableStore> Chunked<S> {
    /// Returns the value that is `stored` under `key`. Passes the key of each chunk to `on_chunk`.
    fn assemble(
        &self,
        key: &[u8],
        mut stored: Vec<u8>,
        mut on_chunk: impl FnMut(Vec<u8>),
    ) -> Result<Vec<u8>, TableError> {
        while let [CHUNKED, hashes @ ..] = &stored[..] {
            let mut value = Vec::new();
            for chunk_hash in hashes.chunks(HASH_BYTES) {
                let chunk_key = chunk_key(key, chunk_hash);
                let chunk = self.0.get(&chunk_key)?;
                value.extend(chunk.ok_or_else(|| TableError::new("a chunk is missing"))?);
                on_chunk(chunk_key);
            }
            stored = value;
        }
        Ok(stored)
    }

    /// Adds the writes to `batch` that set or delete `key`.
    fn change(
        &self,
        batch: &mut WriteBatch,
        key: Vec<u8>,
        mut value: Option<Vec<u8>>,
    ) -> Result<(), TableError> {
        let mut old = BTreeSet::new();
        if let Some(stored) = self.0.get(&key)? {
            self.assemble(&key, stored, |chunk_key| _ = old.insert(chunk_key))?;
        }
        let mut new = BTreeSet::new();
        while let Some(large) = value.take_if(|value| value.len() > VALUE_BYTES_MAX) {
            let mut hashes = vec![CHUNKED];
            for cut in FastCDC::new(
                &large,
                VALUE_BYTES_MAX / 8,
                VALUE_BYTES_MAX / 2,
                VALUE_BYTES_MAX,
            ) {
                let chunk = &large[cut.offset..][..cut.length];
                let chunk_hash = hash(chunk);
                let chunk_key = chunk_key(&key, &chunk_hash);
                if new.insert(chunk_key.clone()) && !old.remove(&chunk_key) {
                    batch.put(chunk_key, chunk.to_vec());
                }
                hashes.extend(chunk_hash);
            }
            value = Some(hashes);
        }
        for unused in old {
            batch.delete(unused);
        }
        batch.changes.push((key, value));
        Ok(())
    }
}

impl<S: TableStore> TableStore for Chunked<S> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, TableError> {
        let stored = self.0.get(key)?;
        stored
            .map(|stored| self.assemble(key, stored, drop))
            .transpose()
    }

    fn scan(&self) -> Scan<'_> {
        let records = self
            .0
            .scan()
            .take_while(|entry| !matches!(entry, Ok((key, _)) if key.starts_with(&[CHUNK])));
        Box::new(records.map(|entry| {
            let (key, stored) = entry?;
            let value = self.assemble(&key, stored, drop)?;
            Ok((key, value))
        }))
    }

    fn apply(&mut self, batch: WriteBatch) -> Result<(), TableError> {
        let mut writes = WriteBatch::default();
        for (key, value) in batch.changes {
            self.change(&mut writes, key, value)?;
        }
        self.0.apply(writes)
    }

    fn set(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) -> Result<(), TableError> {
        let mut writes = WriteBatch::default();
        self.change(&mut writes, key, value)?;
        for (key, value) in writes.changes {
            self.0.set(key, value)?;
        }
        Ok(())
    }

    fn clear(&mut self) -> Result<(), TableError> {
        self.0.clear()
    }

    fn modified(&self) -> Option<std::time::SystemTime> {
        self.0.modified()
    }

    fn is_disk_full(&self) -> bool {
        self.0.is_disk_full()
    }

    fn flush(&mut self) -> Result<(), TableError> {
        self.0.flush()
    }
}
