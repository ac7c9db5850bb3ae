//! `evermind restore`.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use data_encoding::HEXLOWER;
use evermind_lock::command::NodeId;
use evermind_storage::data_dir::{DataDir, DirLock};
use evermind_storage::disk::RealDisk;
use evermind_storage::restore::{self, NewCluster, OldState, RestoreError};
use serde_json::json;

use super::summary::date;
use super::terms::Terms;
use super::{aside, damaged, open};
use crate::cli::duration::show;
use crate::cli::exit::Failure;
use crate::cli::output;
use crate::cli::runtime::single_threaded;
use crate::cli::stderr::say;

/// Make a new cluster from a backup
///
/// Writes the data directory of one node, which is the only member of the new cluster. Start it, then let the
/// other nodes join with empty data directories. Run this once: a second restore makes another cluster.
///
/// Stop every node of the old cluster first. Nodes of the old cluster and of the new one refuse each other.
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct Args {
    /// Backup to restore
    #[arg(long, value_name = "FILE", required_unless_present = "in_place")]
    from: Option<PathBuf>,
    /// Empty data directory to write; created if missing
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// Use the state in --data-dir itself: after all disks of the cluster were put back to an earlier time. The old
    /// directory is kept beside the new one
    #[arg(long, conflicts_with = "from", verbatim_doc_comment)]
    in_place: bool,
    #[command(flatten)]
    terms: Terms,
}

pub(crate) fn run(args: &Args) -> Result<ExitCode, Failure> {
    let Some(from) = &args.from else {
        return in_place(&args.data_dir, &args.terms);
    };
    let backup = open(from)?;
    let table = backup.load().map_err(|error| damaged(from, &error))?;
    let header = backup.header();
    let last = header.state.last_applied.ok_or_else(|| {
        Failure::new(format!("{} is empty", from.display())).hint("use a later backup")
    })?;
    let old = OldState {
        last,
        table: table.freeze(),
    };
    // The frozen view keeps what it needs.
    drop(table);
    let new = args.terms.new_cluster(&old.table, header.wall_ms)?;
    let report = Report::new(&old, &new, header.wall_ms, &args.data_dir);
    if !args.terms.preview {
        let lock = DirLock::take(&args.data_dir);
        let _lock = lock.map_err(|error| failed(&error.into()))?;
        let written = single_threaded()?.block_on(restore::write(&args.data_dir, old, new));
        written.map_err(|error| failed(&error))?;
    }
    report.print(&args.terms)
}

/// Locks the data directory of a stopped node.
pub(super) fn lock(dir: &Path) -> Result<DirLock, Failure> {
    // The lock would create what does not exist.
    let cluster = DataDir::cluster_of(&RealDisk, dir).map_err(|error| failed(&error.into()))?;
    if cluster.is_none() {
        return Err(failed(&RestoreError::NoData { path: dir.into() }));
    }
    DirLock::take(dir).map_err(|error| failed(&error.into()))
}

/// Makes a new cluster from the data directory of a stopped node.
pub(super) fn in_place(dir: &Path, terms: &Terms) -> Result<ExitCode, Failure> {
    let runtime = single_threaded()?;
    let lock = lock(dir)?;
    let old = runtime.block_on(restore::read(dir));
    let old = old.map_err(|error| failed(&error))?;
    let made_ms = old.table.wall_ms();
    let new = terms.new_cluster(&old.table, made_ms)?;
    let mut report = Report::new(&old, &new, made_ms, dir);
    if !terms.preview {
        // Complete before anything is renamed.
        let aside = aside::beside(dir)?;
        let written = runtime.block_on(restore::write(&aside, old, new));
        written.map_err(|error| failed(&error))?;
        aside::exchange(dir, &aside)?;
        report.kept = Some(aside);
    }
    drop(lock);
    report.print(terms)
}

pub(super) fn failed(error: &RestoreError) -> Failure {
    let hint = match error {
        RestoreError::DataDir(error) => error.hint(),
        RestoreError::State(error) => error.hint(),
        RestoreError::NoData { .. } => {
            Some("--data-dir must be the directory that `evermind serve` used".to_owned())
        }
        RestoreError::Log(_) | RestoreError::Io { .. } => None,
    };
    let hint = hint.unwrap_or_else(|| {
        "no cluster was made; fix the cause named above, and use an empty directory for the next attempt".to_owned()
    });
    Failure::caused_by("cannot restore", error).hint(hint)
}

/// What a restore does.
struct Report {
    node: NodeId,
    cluster: String,
    made_ms: u64,
    log_index: u64,
    locks: usize,
    token_floor: u64,
    hold_off_ms: u64,
    data_dir: PathBuf,
    /// Where the old directory is.
    kept: Option<PathBuf>,
}

impl Report {
    fn new(old: &OldState, new: &NewCluster, made_ms: u64, data_dir: &Path) -> Self {
        Self {
            node: old.table.restored_node(),
            cluster: HEXLOWER.encode(&new.id),
            made_ms,
            log_index: old.last.index,
            locks: old.table.held_locks(),
            token_floor: new.restoration.token_floor,
            hold_off_ms: new.restoration.hold_off_ms,
            data_dir: data_dir.to_owned(),
            kept: None,
        }
    }

    fn print(&self, terms: &Terms) -> Result<ExitCode, Failure> {
        let (node, made) = (self.node, date(self.made_ms));
        let dir = self.data_dir.display();
        if terms.json {
            let kept = self.kept.as_ref().map(|path| path.display().to_string());
            let report = json!({
                "restored": !terms.preview,
                "node": node,
                "cluster": self.cluster,
                "stateOf": made,
                "logIndex": self.log_index,
                "locks": self.locks,
                "firstFencingToken": self.token_floor,
                "holdOff": self.hold_off_ms,
                "dataDir": dir.to_string(),
                "oldDataDir": kept,
            });
            output::line(&report.to_string())?;
        } else {
            output::write(&format!(
                "state                as of {made}, log index {}\n\
                 new cluster          {}, with node {node} as its only member\n\
                 data directory       {dir}\n\
                 locks held           {}, each with its whole lease from the start of the node\n\
                 first fencing token  {}\n\
                 hold-off             {}, in which no new lock is granted\n",
                self.log_index,
                self.cluster,
                self.locks,
                self.token_floor,
                show(self.hold_off_ms),
            ))?;
        }
        if let Some(warning) = terms.warning(self.hold_off_ms) {
            say!("warning: {warning}");
        }
        if let Some(kept) = &self.kept {
            say!("the old data directory is kept as {}", kept.display());
        }
        if terms.preview {
            say!("nothing was written");
        } else {
            say!(
                "next: start the node with --node-id {node} --initial-cluster {node}=HOST:7610 --data-dir {dir}, then get a \
                 token for the others with `evermind cluster token`"
            );
            say!(
                "with TLS, first make its certificate: evermind tls sign --dir DIR --node {node}=HOST"
            );
        }
        Ok(ExitCode::SUCCESS)
    }
}
