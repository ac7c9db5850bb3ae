//! Retention of scheduled backups. Several clusters may share a directory or a bucket.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use data_encoding::HEXLOWER;
use evermind_process::exit::Failure;
use evermind_storage::data_dir::ClusterId;
use evermind_storage::state_machine::BackupHeader;

use super::new_file::UNFINISHED;
use super::store::{Entry, Store};

const PREFIX: &str = "evermind-";
const SUFFIX: &str = ".backup";
/// The timestamp pattern in file names: ISO 8601 basic, because some file systems forbid colons.
const TIME: &str = "00000000T000000Z";
/// A file may be dated this far in the future, because its server has another clock. S3 accepts
/// requests with the same skew.
const SKEW_MAX: Duration = Duration::from_mins(15);

/// Names, finds and deletes the scheduled backups of one cluster. Ignores all other files.
pub(super) struct Retention<'a> {
    pub(super) dir: &'a Path,
    pub(super) cluster: ClusterId,
}

impl Retention<'_> {
    pub(super) fn path(&self, now: SystemTime) -> PathBuf {
        let time = humantime::format_rfc3339_seconds(now).to_string();
        let time = time.replace([':', '-'], "");
        self.dir.join(format!("{PREFIX}{time}{}", self.ending()))
    }

    /// Returns the file name suffix. It contains the cluster id, so that names never collide.
    fn ending(&self) -> String {
        format!("-{}{SUFFIX}", HEXLOWER.encode(&self.cluster[..4]))
    }

    /// Returns the time at which the newest backup was saved. Skips files that are dated in the
    /// future, which would silence the stale-backup alert.
    pub(super) fn last_saved(&self, store: &Store) -> Result<Option<SystemTime>, Failure> {
        let mut files = store.list(self.dir)?;
        let now = SystemTime::now();
        files.retain(|file| file.modified <= now + SKEW_MAX);
        files.sort_by_key(|file| Reverse(file.modified));
        for file in files {
            if self.own_header(store, &file)?.is_some() {
                return Ok(Some(file.modified.min(now)));
            }
        }
        Ok(None)
    }

    /// Deletes unfinished and old backups, keeping `keep` backups including `saved`. Deletes
    /// nothing unless the store lists `saved` with its full size of `saved_bytes`.
    pub(super) fn delete_old(
        &self,
        store: &Store,
        (saved, saved_bytes): (&Path, u64),
        keep: usize,
    ) -> Result<(), Failure> {
        let files = store.list(self.dir)?;
        let (new, others): (Vec<_>, Vec<_>) = files.iter().partition(|file| file.path == saved);
        let Some(new) = new.iter().find(|file| file.bytes == saved_bytes) else {
            let saved = saved.display();
            return Err(Failure::new(format!(
                "{saved} was written, but is missing or incomplete"
            )));
        };
        // Unreadable files are skipped below, which must not hide that no file can be read.
        store
            .header(new)?
            .map_err(|error| Failure::new(error.to_string()))?;
        let mut old = Vec::new();
        for file in &others {
            if let Some(header) = self.own_header(store, file)? {
                old.push((header.state.last_applied.map(|last| last.index), &file.path));
            }
        }
        // The clock of an earlier leader may have been wrong, so backups are ordered by log index.
        old.sort();
        old.truncate((old.len() + 1).saturating_sub(keep));
        let own = self.ending();
        let is_unfinished = |end: &str| end.starts_with(&own) && end.ends_with(UNFINISHED);
        let unfinished = others
            .iter()
            .filter(|file| ending(file).is_some_and(is_unfinished));
        let paths = old
            .iter()
            .map(|(_, path)| *path)
            .chain(unfinished.map(|file| &file.path));
        // One file that cannot be deleted must not keep the others.
        let deleted: Vec<_> = paths.map(|path| store.delete(path)).collect();
        deleted.into_iter().collect()
    }

    /// Returns the header of `file` if it is a scheduled backup of this cluster.
    fn own_header(&self, store: &Store, file: &Entry) -> Result<Option<BackupHeader>, Failure> {
        // A name without a cluster id counts too: the header decides.
        if !ending(file).is_some_and(|ending| ending == self.ending() || ending == SUFFIX) {
            return Ok(None);
        }
        let header = store.header(file)?.ok();
        Ok(header.filter(|header| header.cluster == self.cluster))
    }
}

/// Returns the rest of a file name that starts with `PREFIX` and a timestamp.
fn ending(file: &Entry) -> Option<&str> {
    let rest = file.path.file_name()?.to_str()?.strip_prefix(PREFIX)?;
    let (time, ending) = rest.split_at_checked(TIME.len())?;
    (time.replace(|c: char| c.is_ascii_digit(), "0") == TIME).then_some(ending)
}
