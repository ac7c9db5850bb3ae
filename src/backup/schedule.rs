//! The backups that a node makes by itself while it leads.

use std::io;
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use evermind_api::Gauges;
use evermind_raft::api::Role;
use evermind_raft::node::Node;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::new_file::{NewFile, UNFINISHED};
use crate::cli::duration::AtLeast;
use crate::cli::exit::Failure;

const EVERY: Duration = Duration::from_hours(1);
const KEEP: u32 = 48;
/// The first backup comes this soon after the start, so that a mistake in the settings shows early.
const FIRST_AFTER: Duration = Duration::from_mins(1);

/// The names of backups begin and end like this. Other files in the directory are left alone.
const PREFIX: &str = "evermind-";
const SUFFIX: &str = ".backup";

/// The time between two backups.
pub(crate) type Every = AtLeast<60>;

/// Where and how often a node makes backups.
#[derive(Debug, Clone)]
pub(crate) struct Schedule {
    dir: PathBuf,
    every: Duration,
    keep: usize,
}

impl Schedule {
    pub(crate) fn new(
        dir: Option<PathBuf>,
        every: Option<Every>,
        keep: Option<NonZeroU32>,
    ) -> Result<Option<Self>, Failure> {
        let Some(dir) = dir else {
            if every.is_some() || keep.is_some() {
                return Err(Failure::usage("--backup-dir is required")
                    .hint("example: --backup-dir /var/backups/evermind --backup-every 1h"));
            }
            return Ok(None);
        };
        let keep = keep.map_or(KEEP, NonZeroU32::get);
        Ok(Some(Self {
            dir,
            every: every.map_or(EVERY, |every| every.0),
            keep: usize::try_from(keep).unwrap_or(usize::MAX),
        }))
    }

    /// Runs until the node ends. A failure is logged, and the next backup comes at its time.
    pub(crate) async fn run(self, node: Node, gauges: Arc<Gauges>) {
        let mut pause = FIRST_AFTER.min(self.every);
        gauges.set_backup(
            self.last_saved().unwrap_or_else(SystemTime::now),
            self.every,
        );
        loop {
            sleep(pause).await;
            pause = self.every;
            if node.status().role != Role::Leader {
                continue;
            }
            match self.save(&node).await {
                Ok(path) => {
                    gauges.set_backup(SystemTime::now(), self.every);
                    tracing::info!(path = %path.display(), "saved a backup");
                }
                Err(failure) => tracing::warn!(
                    dir = %self.dir.display(), error = %failure.message,
                    "no backup was saved; hint: {}",
                    failure.hint.as_deref().unwrap_or("the next one is tried at its time")
                ),
            }
        }
    }

    /// The time of the newest backup, or of the directory if it has none: a restart must not silence the alert.
    fn last_saved(&self) -> Option<SystemTime> {
        let files = std::fs::read_dir(&self.dir).ok()?.flatten();
        let backups = files.filter(|file| {
            let name = file.file_name();
            name.to_str()
                .is_some_and(|name| name.starts_with(PREFIX) && name.ends_with(SUFFIX))
        });
        let times = backups.filter_map(|file| file.metadata().ok()?.modified().ok());
        times
            .max()
            .or_else(|| self.dir.metadata().ok()?.created().ok())
    }

    async fn save(&self, node: &Node) -> Result<PathBuf, Failure> {
        let backup = node.backup().await;
        let mut backup = backup.map_err(|error| Failure::new(error.to_string()))?;
        let time = humantime::format_rfc3339_seconds(SystemTime::now()).to_string();
        // As in the ISO 8601 basic format: some file systems allow no colons.
        let time = time.replace([':', '-'], "");
        let path = self.dir.join(format!("{PREFIX}{time}{SUFFIX}"));
        let (schedule, runtime) = (self.clone(), Handle::current());
        let saving = spawn_blocking(move || {
            let mut file = NewFile::create(&path)?;
            while let Some(bytes) = runtime.block_on(backup.next()) {
                file.write(&bytes)?;
            }
            file.finish()?;
            schedule.delete_old().map_err(|error| {
                Failure::new(format!("old backups cannot be deleted: {error}"))
                    .hint("the new backup is saved; delete old ones before the disk is full")
            })?;
            Ok(path)
        });
        saving
            .await
            .map_err(|error| Failure::new(error.to_string()))?
    }

    /// Deletes all but the newest, and what interrupted backups left.
    fn delete_old(&self) -> io::Result<()> {
        let mut names = Vec::new();
        for entry in std::fs::read_dir(&self.dir)? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            if !name.starts_with(PREFIX) {
                continue;
            }
            if name.ends_with(&format!("{SUFFIX}{UNFINISHED}")) {
                std::fs::remove_file(self.dir.join(name))?;
            } else if name.ends_with(SUFFIX) {
                names.push(name);
            }
        }
        // The names sort by their time.
        names.sort();
        let old = names.len().saturating_sub(self.keep);
        for name in names.drain(..old) {
            std::fs::remove_file(self.dir.join(name))?;
        }
        Ok(())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;

    #[test]
    fn only_old_backups_are_deleted() {
        let dir = tempfile::tempdir().unwrap();
        let at = |hour| format!("{PREFIX}20261223T{hour:02}0000Z{SUFFIX}");
        let unfinished = at(4) + UNFINISHED;
        let all = [at(1), at(2), at(3), unfinished, "other.backup".to_owned()];
        for name in &all {
            std::fs::write(dir.path().join(name), "").unwrap();
        }
        let keep = NonZeroU32::new(2);
        let schedule = Schedule::new(Some(dir.path().into()), None, keep);
        schedule.unwrap().unwrap().delete_old().unwrap();
        let left = std::fs::read_dir(dir.path()).unwrap();
        let mut left: Vec<_> = left.map(|e| e.unwrap().file_name()).collect();
        left.sort();
        assert_eq!(left, [&*at(2), &*at(3), "other.backup"]);
    }

    #[test]
    fn settings_without_a_directory_are_refused() {
        let every = "5m".parse().unwrap();
        assert!(Schedule::new(None, Some(every), None).is_err());
        assert!(Schedule::new(None, None, None).unwrap().is_none());
        assert!("10s".parse::<Every>().is_err());
    }
}
