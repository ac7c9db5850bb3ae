//! `evermind cluster recover`.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use evermind_storage::restore::OldState;

use super::restore::{in_place, read_only};
use super::summary::date;
use super::terms::Terms;
use crate::cli::exit::Failure;
use crate::cli::output;

/// Make a new cluster from one node, after a majority was lost for good
///
/// Changes that the lost nodes had and this one did not are lost, also those that clients were told of. If a
/// majority can come back, let it: then nothing is lost.
///
/// Stop the surviving nodes first. Use the one with the longest log, which --compare shows. The others then join
/// with empty data directories.
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct Args {
    /// Data directory of the surviving node. Its files are replaced, and the old ones are kept in a subdirectory
    #[arg(long, value_name = "DIR", required_unless_present = "compare")]
    data_dir: Option<PathBuf>,
    /// Confirm that the lost nodes will not return
    #[arg(long)]
    accept_data_loss: bool,
    /// Show which of two data directories has more
    #[arg(long, value_names = ["DIR", "DIR"], num_args = 2, conflicts_with_all = ["data_dir", "accept_data_loss"])]
    compare: Option<Vec<PathBuf>>,
    #[command(flatten)]
    terms: Terms,
}

pub(crate) fn run(args: &Args) -> Result<ExitCode, Failure> {
    if let Some([one, other]) = args.compare.as_deref() {
        return compare(one, other);
    }
    let Some(dir) = &args.data_dir else {
        return Err(Failure::usage("--data-dir is required"));
    };
    if !args.accept_data_loss && !args.terms.preview {
        return Err(Failure::usage("--accept-data-loss is required").hint(
            "what only the lost nodes had is lost; --preview shows what would be done. If they can return, start them \
             instead",
        ));
    }
    in_place(dir, &args.terms, "recover-cluster")
}

fn compare(one: &Path, other: &Path) -> Result<ExitCode, Failure> {
    let mut states = Vec::new();
    for dir in [one, other] {
        let state = read_only(dir)?;
        output::line(&format!("{}: {}", dir.display(), describe(&state)))?;
        states.push((state.cluster, state.last));
    }
    if states[0].0 != states[1].0 {
        return Err(
            Failure::new("the directories belong to different clusters").hint(
                "their logs cannot be compared; one may have been recovered or restored already",
            ),
        );
    }
    // The log with the later last entry has everything that was committed on the other one (Raft paper, section
    // 5.4.1).
    output::line(&match states[0].cmp(&states[1]) {
        std::cmp::Ordering::Greater => format!("{} has more", one.display()),
        std::cmp::Ordering::Less => format!("{} has more", other.display()),
        std::cmp::Ordering::Equal => "both have the same".to_owned(),
    })?;
    Ok(ExitCode::SUCCESS)
}

fn describe(state: &OldState) -> String {
    format!(
        "log up to index {}, term {}; {} locks held; last change on {}",
        state.last.index,
        state.last.term,
        state.table.held_locks(),
        date(state.table.wall_ms()),
    )
}
