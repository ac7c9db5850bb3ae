//! The server, tasks and storage that a node closes at shutdown.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use evermind_storage::blocking::{BlockingExecutor, offload};
use evermind_storage::data_dir::{DataDir, Mark};
use evermind_storage::disk::Disk;
use evermind_storage::log::LogStore;
use evermind_storage::rescue::FileWatch;
use parking_lot::Mutex;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::node::shared::{StopReason, with_cause};
use crate::node::tasks::checkpoints::SharedCheckpoints;
use crate::peer::PeerServer;

/// Time that a stopping node waits for its disk to store a [`Mark`]. A stalled disk must not
/// prevent the stop.
const MARK_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct BackgroundTasks {
    tasks: TaskTracker,
    end: CancellationToken,
}

impl BackgroundTasks {
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let end = self.end.clone();
        self.tasks.spawn(async move {
            tokio::select! {
                () = end.cancelled() => {}
                () = task => {}
            }
        });
    }
}

/// The node's server, tasks and storage, which are closed at shutdown in field order.
pub(crate) struct Resources {
    pub(crate) server: Mutex<Option<PeerServer>>,
    pub(crate) background: BackgroundTasks,
    pub(crate) checkpoints: SharedCheckpoints,
    pub(crate) files: FileWatch,
    /// True once the node has lost files, and has tried to save its state.
    pub(crate) is_rescued: AtomicBool,
    pub(crate) log: LogStore,
    pub(crate) disk: Arc<dyn Disk>,
    /// Keeps the data directory locked until everything else is closed.
    pub(crate) dir: DataDir,
}

impl Resources {
    /// Marks the data directory if `reason` affects the next start. Returns the reason to report.
    pub(crate) async fn mark(
        &self,
        executor: &dyn BlockingExecutor,
        reason: StopReason,
    ) -> StopReason {
        let mark = match reason {
            StopReason::Removed => Mark::Removed,
            StopReason::Superseded { .. } => Mark::Superseded,
            _ => return reason,
        };
        let disk = Arc::clone(&self.disk);
        let path = self.dir.path().to_owned();
        let written = offload(executor, "mark", move || mark.write(&*disk, &path));
        let error = match timeout(MARK_TIMEOUT, written).await {
            Ok(Ok(())) if mark == Mark::Removed => return StopReason::SetAside,
            Ok(Ok(())) => return reason,
            Ok(Err(error)) => with_cause(&error),
            Err(_) => "the disk is stalled".to_owned(),
        };
        tracing::error!(?mark, error, "cannot mark the data directory");
        reason
    }

    pub(crate) async fn close(&self) {
        drop(self.server.lock().take());
        self.background.end.cancel();
        self.background.tasks.close();
        self.background.tasks.wait().await;
        let checkpoints = self.checkpoints.lock().take();
        if let Some(checkpoints) = checkpoints {
            checkpoints.stop().await;
        }
        self.log.shutdown().await;
    }
}
