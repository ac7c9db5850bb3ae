//! Detects when a starting node has caught up and can serve clients.

use std::sync::Arc;
use std::time::Duration;

use evermind_lock::command::KeyHash;
use evermind_lock::table::LockTable;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::node::reads::read_barrier::ReadBarrier;
use crate::node::shared::{Replica, Shutdown};
use crate::node::writes::writer::Writer;

/// The pause after a failed attempt to catch up, so that a node without a leader does not spin.
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// Maximum time that a starting node waits for the cluster settings and the initial API key to be
/// applied. It then serves anyway: the key may have been deleted, or the key table may be full.
const BOOTSTRAP_WAIT_MAX: Duration = Duration::from_secs(5);

/// Maximum time that a starting node waits for all members' details to be in the member list.
const MEMBERS_WAIT_MAX: Duration = Duration::from_secs(1);

/// Sets `is_caught_up` once a linearizable read has succeeded and the initial API key is applied.
pub(crate) async fn run(
    replica: Arc<Replica>,
    writer: Arc<Writer>,
    shutdown: Arc<Shutdown>,
    read_barrier: ReadBarrier,
    bootstrap_key: Option<KeyHash>,
    is_caught_up: watch::Sender<bool>,
) {
    while read_barrier.wait().await.is_err() {
        if shutdown.has_begun() {
            return;
        }
        sleep(RETRY_AFTER).await;
    }
    // Entries applied from now on are recent, so their timestamps estimate the current time.
    replica.clock.caught_up(replica.read(LockTable::wall_ms));
    writer.caught_up();
    let mut applied = replica.applied.subscribe();
    let bootstrapped = applied.wait_for(|_| {
        replica.read(|table| {
            table.global_prefix().is_some()
                && bootstrap_key.is_none_or(|key| table.api_key(&key).is_some())
        })
    });
    if timeout(BOOTSTRAP_WAIT_MAX, bootstrapped).await.is_err() {
        tracing::warn!(
            "the bootstrap API key does not exist in the cluster; it may have been deleted, or its licence revoked"
        );
    }
    // Until then, a new cluster is below the version that its members support.
    let is_recorded = |table: &LockTable| table.members().all(|member| member.disk.is_some());
    let recorded = applied.wait_for(|_| replica.read(is_recorded));
    let _ = timeout(MEMBERS_WAIT_MAX, recorded).await;
    is_caught_up.send_replace(true);
    tracing::info!(
        applied = replica.applied_index(),
        "caught up with the cluster"
    );
}
