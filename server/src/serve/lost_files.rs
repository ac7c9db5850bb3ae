//! Stops a node whose files were deleted, moved, replaced or damaged, and saves its state first.

use std::path::{Path, PathBuf};
use std::time::Duration;

use evermind_process::exit::{Failure, NODE_UNFIT};
use evermind_raft::node::{Node, StopReason};
use evermind_storage::rescue;
use tokio::time::{sleep, timeout};

use crate::shutdown::{self, StopSignals};

/// The interval at which the files are checked. inotify would miss a new mount, a renamed parent
/// directory, and a change through another client of a network file system.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Bounds the check before an exit, because a hanging disk must not prevent the exit.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between two attempts to save the state, in which an operator can repair the directory.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The cause for which a running node must stop.
pub(super) enum Fault {
    /// The path was deleted, moved, replaced or damaged.
    LostFile(PathBuf),
    Other(StopReason),
}

/// Waits until the node has lost a file, or has a fatal error.
pub(super) async fn fault(node: &Node) -> Fault {
    let watch = async {
        loop {
            sleep(CHECK_INTERVAL).await;
            if let Some(path) = node.files().check().await {
                return path;
            }
        }
    };
    let reason = tokio::select! {
        path = watch => return Fault::LostFile(path),
        reason = node.stopped() => reason,
    };
    // A write to a deleted directory can fail before the next check.
    let lost = check_before_exit(node).await;
    lost.map_or(Fault::Other(reason), Fault::LostFile)
}

/// Returns a path that the node has lost since the last regular check.
pub(super) async fn check_before_exit(node: &Node) -> Option<PathBuf> {
    timeout(CHECK_TIMEOUT, node.files().check_before_exit())
        .await
        .ok()?
}

/// Stops the node, saves its state, and returns the error to report.
///
/// If the state cannot be saved, an exit would discard what may be the last copy. The node then
/// keeps trying, and sends the state to `evermind backup save`. A script that has just deleted the
/// files may also restart the node, so only the second signal to stop ends this.
pub(super) async fn stop(
    node: &Node,
    lost: &Path,
    data_dir: &Path,
    signals: &mut StopSignals,
) -> Failure {
    let fault = format!("{} was deleted, moved, replaced or damaged", lost.display());
    let backup = rescue::path(data_dir);
    let backup = backup.display();
    // The node stops first, so that it acknowledges nothing that the backup lacks.
    let _ = timeout(shutdown::TIMEOUT, node.shutdown()).await;
    while let Err(error) = node.rescue().await {
        tracing::error!(
            %error,
            "{fault}, and the node cannot save its state in {backup}; hint: unless the other nodes \
             have a leader, the memory of this process may be the last copy: run `evermind backup \
             save FILE` before you stop it; a second signal stops it regardless"
        );
        let _ = timeout(RETRY_INTERVAL, signals.next()).await;
        if signals.received() >= 2 {
            let message = format!("the node has stopped without saving its state: {fault}");
            let hint = "if the other nodes have a leader, start this node with an empty \
                --data-dir; otherwise keep the directory, and restore a backup";
            return Failure::new(message).hint(hint).code(NODE_UNFIT);
        }
    }
    let hint = format!(
        "the node has saved its state in {backup}: copy that file to a safe place. If the other \
         nodes have a leader, start this node with an empty --data-dir. If every node has lost its \
         files, restore the newest of these backups with `evermind backup restore`"
    );
    let failure = Failure::new(format!("the node has stopped: {fault}"));
    failure.hint(hint).code(NODE_UNFIT)
}
