//! Marks a data directory that a peer has refused as an older copy.
//!
//! Peers notice a copy by the number of its starts. A supervisor that restarts the node raises that number until it
//! looks new.

use std::fs::File;
use std::path::Path;

use evermind_storage::data_dir::REPLACE_OR_RESTORE;

use crate::cli::exit::{Failure, NODE_UNFIT};

const MARK: &str = "older-copy";

/// Blocks until the mark is on disk.
pub(super) fn mark(data_dir: &Path) {
    let marked = File::create(data_dir.join(MARK)).and_then(|_| File::open(data_dir)?.sync_all());
    if let Err(error) = marked {
        tracing::error!(%error, "cannot mark the data directory as an older copy; hint: do not start a node on it again");
    }
}

/// Fails if the directory has the mark.
pub(super) fn check(data_dir: &Path) -> Result<(), Failure> {
    let mark = data_dir.join(MARK);
    if mark.exists() {
        let failure = Failure::new(format!(
            "the node cannot start: {} says that a peer has refused this data directory as an older copy",
            mark.display()
        ));
        return Err(failure.hint(REPLACE_OR_RESTORE).code(NODE_UNFIT));
    }
    Ok(())
}
