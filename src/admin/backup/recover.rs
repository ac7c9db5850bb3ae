//! `evermind cluster recover`.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use evermind_lock::lineage::short_id;
use evermind_process::exit::Failure;
use evermind_storage::restore::OldState;

use super::restore::{Log, in_place, read_only};
use super::summary::date;
use super::terms::Terms;
use crate::cli::{output, plural};

/// Create a new cluster from a survivor of a lost quorum
///
/// Changes that were not replicated to this node are lost, even if they were acknowledged to
/// clients. If a majority of the nodes can be restarted, do that instead: it loses no data.
///
/// Stop all surviving nodes first, and recover the node with the most recent log (see --compare).
/// Then start every node as always: the others, with empty data directories, rejoin by themselves.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Data directory of the surviving node; its current files are moved to a subdirectory
    #[arg(long, value_name = "DIR", required_unless_present = "compare")]
    #[arg(help = "Data directory of the surviving node", long_help)]
    data_dir: Option<PathBuf>,
    /// Confirm that the failed nodes will not return, and that changes stored only on them are lost
    #[arg(long)]
    #[arg(help = "Confirm that the failed nodes will not return", long_help)]
    accept_data_loss: bool,
    /// Show which of two data directories has the more recent log
    #[arg(long, value_names = ["DIR", "DIR"], num_args = 2, conflicts_with_all = ["data_dir", "accept_data_loss"])]
    #[arg(help = "Show which directory has the more recent log", long_help)]
    compare: Option<Vec<PathBuf>>,
    /// Tolerate a missing or damaged log: use the newest checkpoint or snapshot, and the intact
    /// entries that follow it. As with a backup, later changes are lost
    #[arg(long)]
    #[arg(help = "Tolerate a missing or damaged log", long_help)]
    without_log: bool,
    #[command(flatten)]
    terms: Terms,
}

pub(crate) fn run(args: &Args) -> Result<ExitCode, Failure> {
    let log = if args.without_log {
        Log::Salvaged
    } else {
        Log::Replayed
    };
    if let Some([one, other]) = args.compare.as_deref() {
        return compare(one, other, log, &args.terms);
    }
    let Some(dir) = &args.data_dir else {
        return Err(Failure::usage("--data-dir is required"));
    };
    if !args.accept_data_loss && !args.terms.preview {
        return Err(Failure::usage("--accept-data-loss is required").hint(
            "changes stored only on the lost nodes will be lost; use --preview for a dry run. If \
             those nodes can be restarted, do that instead",
        ));
    }
    in_place(dir, log, &args.terms, "recover-cluster")
}

fn compare(one: &Path, other: &Path, log: Log, terms: &Terms) -> Result<ExitCode, Failure> {
    let mut states = Vec::new();
    for dir in [one, other] {
        let state = read_only(dir, log, terms)?;
        output::line(&format!("{}: {}", dir.display(), describe(&state)))?;
        states.push((short_id(state.cluster), state.last));
    }
    if states[0].0 != states[1].0 {
        return Err(
            Failure::new("the directories belong to different clusters").hint(
                "their logs cannot be compared; `evermind cluster recover` or `evermind backup restore` may already have been run on one of the directories",
            ),
        );
    }
    // The log with the later last entry contains every committed entry of the other log (Raft
    // paper, section 5.4.1).
    output::line(&match states[0].cmp(&states[1]) {
        std::cmp::Ordering::Greater => format!("{} has the more recent log", one.display()),
        std::cmp::Ordering::Less => format!("{} has the more recent log", other.display()),
        std::cmp::Ordering::Equal => "both logs end at the same entry".to_owned(),
    })?;
    Ok(ExitCode::SUCCESS)
}

fn describe(state: &OldState) -> String {
    format!(
        "log up to index {}, term {}; {} held; last change on {}",
        state.last.index,
        state.last.term,
        plural::count(state.table.held_locks(), "lock"),
        date(state.table.wall_ms()),
    )
}
