//! Marks a data directory that a peer has rejected as an older copy.
//!
//! Peers detect an outdated copy by its low start count. Without the marker, automatic restarts
//! would raise the count until the peers accepted the copy.

use std::fs::File;
use std::path::Path;

use evermind_process::exit::{Failure, NODE_UNFIT};
use evermind_storage::data_dir::REPLACE_OR_RESTORE;

const MARK: &str = "older-copy";

/// Writes a file that marks the data directory as an outdated copy, and blocks until it is durable.
pub(crate) fn mark(data_dir: &Path) {
    let marked = File::create(data_dir.join(MARK)).and_then(|_| File::open(data_dir)?.sync_all());
    if let Err(error) = marked {
        tracing::error!(%error, "a peer rejected the data directory as outdated, and the marker file that records this cannot be written; hint: do not start a node on this directory again");
    }
}

/// Fails if the data directory contains the marker file that a node writes when a peer rejects its
/// data as an outdated copy.
pub(crate) fn check(data_dir: &Path) -> Result<(), Failure> {
    let mark = data_dir.join(MARK);
    if mark.exists() {
        let failure = Failure::new(format!(
            "the node cannot start: a peer rejected this data directory as an older copy (marker file {})",
            mark.display()
        ));
        return Err(failure.hint(REPLACE_OR_RESTORE).code(NODE_UNFIT));
    }
    Ok(())
}
