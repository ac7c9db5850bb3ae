//! `evermind backup restore`.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use evermind_lock::lineage::Lineage;
use evermind_process::exit::Failure;
use evermind_process::file_owner::{FileOwner, foreign_link};
use evermind_process::runtime::single_threaded;
use evermind_storage::data_dir::{DirLock, IN_PLACE_DIR, NO_DATA};
use evermind_storage::log::LogOpenError;
use evermind_storage::restore::{self, OldState, RestoreError};
use evermind_storage::state_machine::StateOpenError;

use super::report::Report;
use super::terms::Terms;
use super::{aside, open, refused};

/// Create a new cluster from a backup
///
/// Writes the data directory of a new single-node cluster. Then start every node as always: the
/// others, with empty data directories, rejoin by themselves. Run this command only once: each
/// restore creates a separate cluster.
///
/// Stop all nodes of the old cluster first. The new cluster starts only if every other seed is
/// empty, or --supersede names the old cluster. One lost disk needs no restore: start its node empty.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Backup file, `s3://BUCKET/KEY`, or - for stdin
    #[arg(long, value_name = "FILE", required_unless_present = "in_place")]
    from: Option<PathBuf>,
    /// Empty data directory to write; created if missing
    #[arg(long, value_name = "DIR")]
    #[arg(help = "Empty data directory to write", long_help)]
    data_dir: PathBuf,
    /// Restore from the state in --data-dir instead of a backup, and move the old files to a
    /// subdirectory. Use this after the disks of all nodes were rolled back to snapshots
    #[arg(long, conflicts_with = "from")]
    #[arg(help = "Restore from the state in --data-dir", long_help)]
    in_place: bool,
    /// Rehearse: create an unrelated cluster, which contacts no other node and refuses the backup's API keys
    #[arg(long, conflicts_with_all = ["in_place", "supersede"])]
    #[arg(help = "Rehearse in an unrelated cluster", long_help)]
    drill: bool,
    #[command(flatten)]
    terms: Terms,
}

pub(crate) fn run(args: &Args) -> Result<ExitCode, Failure> {
    let Some(from) = &args.from else {
        return in_place(
            &args.data_dir,
            Log::Replayed,
            &args.terms,
            "restore-in-place",
        );
    };
    let backup = open(from)?;
    let table = backup.load().map_err(|error| refused(from, &error))?;
    let header = backup.header();
    let last = header.state.last_applied.ok_or_else(|| {
        Failure::new(format!("{} is empty", from.display())).hint("use a later backup")
    })?;
    let old = OldState {
        cluster: header.cluster,
        last,
        table: table.view(),
    };
    // Free the table's memory: the view does not need it.
    drop(table);
    let old = if args.drill {
        OldState {
            table: old.table.with_lineage(Lineage::DRILL),
            ..old
        }
    } else {
        args.terms.successor(old)?
    };
    let new = args.terms.new_cluster(&old.table, header.wall_ms)?;
    let report = Report::new(&old, &new, header.wall_ms, &args.data_dir);
    if !args.terms.preview {
        let dir = &args.data_dir;
        let owner = FileOwner::to_keep(dir);
        let _lock = lock(dir, owner)?;
        let event = report.event("restore-backup");
        let written = single_threaded()?.block_on(restore::write(dir, old, new, event));
        written.map_err(|error| failed(&error))?;
        if let Some(owner) = owner {
            give_contents(dir, owner).map_err(|error| not_given(dir, &error))?;
        }
    }
    report.print(&args.terms)
}

/// Locks a data directory for writing, creating the lock file if necessary.
fn lock(dir: &Path, owner: Option<FileOwner>) -> Result<DirLock, Failure> {
    // Root must not follow a symbolic link that the node's user created: it could be made to move
    // or delete any file.
    if rustix::process::geteuid().is_root()
        && let Some(link) = foreign_link(dir, 0)
    {
        let message = format!(
            "{} is a symbolic link owned by another user",
            link.display()
        );
        return Err(Failure::new(message)
            .hint("run this command as the node's user, for example with `sudo -u evermind`"));
    }
    let lock = DirLock::take(dir).map_err(|error| failed(&error.into()))?;
    let given = owner.map_or(Ok(()), |owner| owner.give(&dir.join("lock")));
    given.map_err(|error| not_given(dir, &error))?;
    Ok(lock)
}

fn give_contents(dir: &Path, owner: FileOwner) -> std::io::Result<()> {
    for entry in dir.read_dir()? {
        let entry = entry?;
        if !NO_DATA.iter().any(|name| entry.file_name() == *name) {
            owner.give(&entry.path())?;
        }
    }
    Ok(())
}

fn not_given(dir: &Path, error: &std::io::Error) -> Failure {
    Failure::new(format!(
        "cannot set the owner of the files in {}: {error}",
        dir.display()
    ))
    .hint("run `chown -R` on the directory to make the node's user its owner")
}

/// The treatment of the log when a data directory is read.
#[derive(Debug, Clone, Copy)]
pub(super) enum Log {
    Replayed,
    /// Only the entries that are intact, and that continue the state, are applied.
    Salvaged,
}

/// Reads the data directory of a stopped node without modifying it.
pub(super) fn read_only(dir: &Path, log: Log, terms: &Terms) -> Result<OldState, Failure> {
    let _lock = DirLock::take_for_reading(dir).map_err(|error| failed(&error.into()))?;
    read(dir, log, terms, &std::env::temp_dir())
}

/// Reads a data directory, using a scratch directory under `temp`.
fn read(dir: &Path, log: Log, terms: &Terms, temp: &Path) -> Result<OldState, Failure> {
    let scratch = tempfile::tempdir_in(temp).map_err(|error| {
        Failure::new(format!("cannot create a temporary directory: {error}")).hint(
            "free some space; for --preview and --compare, set TMPDIR to a writable directory",
        )
    })?;
    let named = terms.named_cluster();
    let old = match log {
        Log::Replayed => single_threaded()?.block_on(restore::read(dir, scratch.path(), named)),
        Log::Salvaged => {
            single_threaded()?.block_on(restore::read_without_log(dir, scratch.path(), named))
        }
    };
    let old = old.map_err(|error| failed(&error))?;
    if restore::cluster_of(dir, None).is_err() {
        terms.confirm_named_cluster(dir)?;
    }
    Ok(old)
}

/// Creates a new cluster from a stopped node's data directory. `action` is the name under which the
/// audit log records this operation.
pub(super) fn in_place(
    dir: &Path,
    log: Log,
    terms: &Terms,
    action: &str,
) -> Result<ExitCode, Failure> {
    let plan = |old: &OldState| {
        let made_ms = old.table.wall_ms();
        let new = terms.new_cluster(&old.table, made_ms)?;
        Ok::<_, Failure>((new, Report::new(old, &new, made_ms, dir)))
    };
    if terms.preview {
        return plan(&terms.successor(read_only(dir, log, terms)?)?)?
            .1
            .print(terms);
    }
    // Check first, because locking would create a missing directory.
    let work = dir.join(IN_PLACE_DIR);
    if !work.exists() {
        restore::cluster_of(dir, terms.named_cluster()).map_err(|error| failed(&error))?;
    }
    // The directory itself may be a mount point of root, and any one of these may be lost.
    let owner = ["node", "wal", "table", "snapshot"]
        .into_iter()
        .find_map(|name| FileOwner::to_keep(&dir.join(name)));
    let _lock = lock(dir, owner)?;
    aside::settle(dir)?;
    let old = terms.successor(read(dir, log, terms, dir)?)?;
    let (new, mut report) = plan(&old)?;
    let event = report.event(action);
    report.kept = Some(aside::replace(dir, owner, |empty| {
        let written = single_threaded()?.block_on(restore::write(empty, old, new, event));
        written.map(drop).map_err(|error| failed(&error))
    })?);
    report.print(terms)
}

pub(super) fn failed(error: &RestoreError) -> Failure {
    use StateOpenError::{LastCopyDamaged, LogVanished, StateVanished};

    let hint = match error {
        // A node's own hint is to replace it, but this directory may be the last copy of the data.
        RestoreError::Log(LogOpenError::Damaged { .. })
        | RestoreError::LogMissing { .. }
        | RestoreError::State(LogVanished { .. }) => Some(
            "no data was changed. Keep this directory, and use another node's directory; if no node has \
             an intact log, use a backup or `evermind cluster recover --without-log`"
                .to_owned(),
        ),
        RestoreError::NoCheckpoint { .. } | RestoreError::State(StateVanished { .. } | LastCopyDamaged { .. }) => Some(
            "no data was changed. Keep this directory, and use another node's directory or a backup"
                .to_owned(),
        ),
        RestoreError::DataDir(error) => error.hint(),
        RestoreError::State(error) => error.hint(),
        RestoreError::Log(error) => error.hint(),
        RestoreError::UnknownCluster { .. } => Some(
            "name the old cluster with --supersede ID; `evermind context show` prints its id".to_owned(),
        ),
        RestoreError::NoData { .. } => {
            Some("--data-dir must be the directory that `evermind serve` used. If only `rescued.backup` is left there, copy it elsewhere, and pass it to `evermind cluster bootstrap --from`".to_owned())
        }
        RestoreError::Io { .. } => None,
    };
    let hint =
        hint.unwrap_or_else(|| "no cluster was created; fix the error above and retry".to_owned());
    Failure::caused_by("cannot restore", error).hint(hint)
}

#[cfg(test)]
mod tests {
    use evermind_storage::entry::LogIdRecord;

    use super::*;

    #[test]
    fn no_hint_tells_the_operator_to_empty_the_last_copy() {
        let damaged = LogOpenError::Damaged {
            path: PathBuf::new(),
            offset: 0,
            what: String::new(),
        };
        let vanished = StateOpenError::StateVanished {
            dir: PathBuf::new(),
            purged: LogIdRecord { term: 1, index: 1 }.into(),
            state: None,
        };
        let io = RestoreError::Io {
            path: PathBuf::new(),
            source: std::io::Error::other("failed"),
        };
        for error in [damaged.into(), vanished.into(), io] {
            let hint = failed(&error).hint.unwrap();
            assert!(!hint.contains("empty"), "{error}: {hint}");
        }
    }
}
