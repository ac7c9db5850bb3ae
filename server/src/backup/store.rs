//! The operations on backups, which are the same for a directory and a bucket.

use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{fs, io};

use evermind_process::exit::Failure;
use evermind_storage::state_machine::{
    BackupFile, BackupHeader, SNAPSHOT_BYTES_MAX, SnapshotError,
};
use evermind_text::path::shown;

use super::bucket::{Bucket, object_key};
use super::new_file::{NewFile, incomplete, unverified};

/// The number of bytes that is read for the header of a backup in a bucket. A header has a few
/// bytes for each member.
const HEADER_BYTES_MAX: u64 = 64 << 10;

/// The file system, or one bucket.
pub struct Store(Option<Bucket>);

/// A regular file or an object.
#[derive(Debug, Clone)]
pub struct Entry {
    /// The path or URL.
    pub path: PathBuf,
    /// The size in bytes.
    pub bytes: u64,
    /// The time of the last write, by the clock of the file system or the S3 server.
    pub modified: SystemTime,
}

impl Store {
    /// Returns the store that holds `path`. Fails if a URL or an `AWS_*` variable is invalid.
    pub fn of(path: &Path) -> Result<Self, Failure> {
        Bucket::of(path).map(Self)
    }

    /// Verifies the backup in `chunks`, and saves it as `path`. An existing backup is replaced only
    /// by a complete one. A backup for a bucket is held in memory.
    pub fn save(
        &self,
        path: &Path,
        chunks: impl Iterator<Item = Result<impl AsRef<[u8]>, Failure>>,
    ) -> Result<BackupFile, Failure> {
        if let Some(bucket) = &self.0 {
            object_key(path)?;
            let backup = receive(chunks)?;
            bucket.upload(path, &backup)?;
            return Ok(backup);
        }
        let mut file = NewFile::create(path)?;
        for chunk in chunks {
            file.write(chunk?.as_ref())?;
        }
        file.finish()
    }

    /// Returns `true` if `path` names a file or an object. Fails if a bucket cannot be listed.
    pub fn exists(&self, path: &Path) -> Result<bool, Failure> {
        let Some(bucket) = &self.0 else {
            return Ok(fs::symlink_metadata(path).is_ok());
        };
        object_key(path)?;
        let objects = bucket.list(path.parent().unwrap_or(path))?;
        Ok(objects.iter().any(|(name, ..)| path.ends_with(name)))
    }

    /// Lists the files directly in `dir`, in unspecified order. Fails if `dir` cannot be read.
    pub fn list(&self, dir: &Path) -> Result<Vec<Entry>, Failure> {
        let Some(bucket) = &self.0 else {
            return list_directory(dir).map_err(|error| {
                Failure::new(format!("cannot list {}: {error}", shown(dir)))
                    .hint("check that the directory exists and is readable")
            });
        };
        let entry = |(name, bytes, modified)| Entry {
            path: dir.join(name),
            bytes,
            modified,
        };
        Ok(bucket.list(dir)?.into_iter().map(entry).collect())
    }

    /// Reads the header of a backup. The outer error is a failed request to the bucket. The inner
    /// error means that this file is unreadable, or is not a backup that this binary supports.
    pub fn header(&self, entry: &Entry) -> Result<Result<BackupHeader, SnapshotError>, Failure> {
        let bytes = entry.bytes.min(HEADER_BYTES_MAX);
        let backup = match &self.0 {
            None => BackupFile::open(&entry.path),
            // S3 refuses every range of an empty object.
            Some(_) if bytes == 0 => BackupFile::from_bytes(Vec::new()),
            Some(bucket) => match bucket.read_start(&entry.path, bytes)? {
                Ok(start) => BackupFile::from_bytes(start.into()),
                Err(error) => Err(error.into()),
            },
        };
        Ok(backup.map(|backup| backup.header().clone()))
    }

    pub(super) fn delete(&self, path: &Path) -> Result<(), Failure> {
        match &self.0 {
            Some(bucket) => bucket.delete(path),
            None => fs::remove_file(path).map_err(|error| {
                Failure::new(format!("cannot delete {}: {error}", path.display()))
            }),
        }
    }
}

fn list_directory(dir: &Path) -> io::Result<Vec<Entry>> {
    let mut entries = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        // Another node may have renamed or deleted the file by now.
        if let Some(file) = entry.metadata().ok().filter(fs::Metadata::is_file) {
            entries.push(Entry {
                path: entry.path(),
                bytes: file.len(),
                modified: file.modified()?,
            });
        }
    }
    Ok(entries)
}

/// Collects a backup of up to 8 GiB in memory. Fails unless it is complete and undamaged.
pub fn receive(
    chunks: impl Iterator<Item = Result<impl AsRef<[u8]>, Failure>>,
) -> Result<BackupFile, Failure> {
    let mut bytes = Vec::new();
    for chunk in chunks {
        bytes.extend_from_slice(chunk?.as_ref());
        if bytes.len() as u64 > SNAPSHOT_BYTES_MAX {
            return Err(incomplete(&io::Error::from(io::ErrorKind::FileTooLarge)));
        }
    }
    let backup = BackupFile::from_bytes(bytes).map_err(|error| unverified(&error))?;
    backup.verify().map_err(|error| unverified(&error))?;
    Ok(backup)
}
