//! Retention of scheduled backups. Several clusters may share a backup directory.

use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use data_encoding::HEXLOWER;
use evermind_storage::data_dir::ClusterId;
use evermind_storage::state_machine::BackupFile;

use super::new_file::UNFINISHED;

const PREFIX: &str = "evermind-";
const SUFFIX: &str = ".backup";
/// The timestamp pattern in file names: ISO 8601 basic, because some file systems forbid colons.
const TIME: &str = "00000000T000000Z";

/// Names, lists and deletes the scheduled backups of one cluster. Ignores all other files.
#[derive(Debug, Clone)]
pub(super) struct Retention {
    pub(super) dir: PathBuf,
    pub(super) cluster: ClusterId,
    pub(super) keep: usize,
}

impl Retention {
    pub(super) fn path(&self, now: SystemTime) -> PathBuf {
        let time = humantime::format_rfc3339_seconds(now).to_string();
        let time = time.replace([':', '-'], "");
        self.dir.join(format!("{PREFIX}{time}{}", self.ending()))
    }

    /// Returns the file name suffix. It contains the cluster id, so that names never collide.
    fn ending(&self) -> String {
        format!("-{}{SUFFIX}", HEXLOWER.encode(&self.cluster[..4]))
    }

    /// Returns the time of the newest backup, or else the directory's creation time. Blocks on I/O.
    pub(super) fn last_saved(&self) -> Option<SystemTime> {
        let backups = self.backups().ok()?;
        match backups.last() {
            Some(newest) => newest.metadata().ok()?.modified().ok(),
            None => self.dir.metadata().ok()?.created().ok(),
        }
    }

    /// Deletes unfinished and old backups, keeping `keep` backups including `saved`. Blocks on I/O.
    pub(super) fn delete_old(&self, saved: &Path) -> io::Result<()> {
        let mut old = self.backups()?;
        old.retain(|path| path != saved);
        old.truncate((old.len() + 1).saturating_sub(self.keep));
        old.extend(self.files(&[&(self.ending() + UNFINISHED)])?);
        old.iter().try_for_each(std::fs::remove_file)
    }

    /// Lists this cluster's backups, oldest first. Sorts by log index, as clocks can be wrong.
    fn backups(&self) -> io::Result<Vec<PathBuf>> {
        // Version 0.1.0 did not put the cluster id in file names.
        let files = self.files(&[&self.ending(), SUFFIX])?;
        let own = files.into_iter().filter_map(|path| {
            let backup = BackupFile::open(&path).ok()?;
            let header = backup.header();
            let index = header.state.last_applied.map(|last| last.index);
            (header.cluster == self.cluster).then_some((index, path))
        });
        let mut own: Vec<_> = own.collect();
        own.sort();
        Ok(own.into_iter().map(|(_, path)| path).collect())
    }

    /// Lists the regular files named `PREFIX`, a timestamp, and one of `endings`.
    fn files(&self, endings: &[&str]) -> io::Result<Vec<PathBuf>> {
        let mut files = Vec::new();
        for entry in std::fs::read_dir(&self.dir)? {
            let entry = entry?;
            let name = entry.file_name();
            let rest = name.to_str().and_then(|name| name.strip_prefix(PREFIX));
            let Some((time, ending)) = rest.and_then(|rest| rest.split_at_checked(TIME.len()))
            else {
                continue;
            };
            let is_time = time.replace(|c: char| c.is_ascii_digit(), "0") == TIME;
            if is_time && endings.contains(&ending) && entry.file_type()?.is_file() {
                files.push(entry.path());
            }
        }
        Ok(files)
    }
}
