//! Sets the cluster's date back after wrong clocks have moved it ahead.
//!
//! An earlier date makes expired API keys valid again, so the leader's clock alone is not enough:
//! the clocks of a majority of the voters must agree with it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use evermind_lock::command::{Action, Command};
use evermind_lock::table::LockTable;
use openraft::async_runtime::WatchReceiver;
use tokio::time::sleep;

use crate::api::DATE_TOLERANCE_MS;
use crate::node::consensus::{Raft, is_quorum};
use crate::node::shared::{LeaderHint, Leadership, PeerDirectory, Replica};
use crate::node::time::wall_clock::built_ms;
use crate::node::writes::proposer::propose;
use crate::peer::{PeerClient, survey_all};

/// The pause between two checks doubles from the first value to the second. It starts short because
/// a new leader may still be applying the entries with the wrong date.
const PAUSE_MIN: Duration = Duration::from_millis(10);
/// Caps the pause between two checks. It is also the time that a correction gets to be applied.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Compares the cluster's date with this machine's clock whenever this node is the leader.
pub(crate) async fn run(
    replica: Arc<Replica>,
    leadership: Arc<Leadership>,
    directory: Arc<PeerDirectory>,
    raft: Raft,
    peers: PeerClient,
) {
    let mut changes = leadership.leader.subscribe();
    loop {
        let mut pause = PAUSE_MIN;
        while let LeaderHint::Local { term } = leadership.leader() {
            correct(&replica, &directory, &raft, &peers, term).await;
            sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
}

async fn correct(
    replica: &Replica,
    directory: &PeerDirectory,
    raft: &Raft,
    peers: &PeerClient,
    term: u64,
) {
    let date_ms = replica.read(LockTable::wall_ms);
    let clock_ms = replica.clock.wall_ms();
    if date_ms <= clock_ms.saturating_add(DATE_TOLERANCE_MS) {
        return;
    }
    if clock_ms >= built_ms() && is_confirmed(replica, raft, peers, clock_ms).await {
        tracing::warn!(
            date_ms,
            clock_ms,
            "the cluster's date is ahead of the clocks of a majority; setting it back"
        );
        let command = Command {
            operation: None,
            action: Action::RewindDate(clock_ms),
        };
        propose(&replica.clock, raft, term, command, |_| {}).await;
        // Leaves time to apply the entry.
        return sleep(PAUSE_MAX).await;
    }
    if directory.log_throttle.allow(replica.id, "date ahead") {
        tracing::warn!(
            date_ms,
            clock_ms,
            "the cluster's date is ahead of this machine's clock, so licences and API keys may expire early; hint: check the clocks; the date is set back once a majority of the voters agree with the leader"
        );
    }
}

/// Returns `true` if the clocks of a majority of each voter set show about `clock_ms`.
async fn is_confirmed(replica: &Replica, raft: &Raft, peers: &PeerClient, clock_ms: u64) -> bool {
    let stored = Arc::clone(&raft.metrics().borrow_watched().membership_config);
    let others = stored
        .membership()
        .voter_ids()
        .filter(|id| *id != replica.id);
    let book = &peers.endpoint().addresses;
    let addresses: Vec<_> = others.filter_map(|id| book.get(id)).collect();
    let (replies, _) = survey_all(peers.endpoint(), &addresses).await;
    let agreeing: BTreeSet<_> = replies
        .iter()
        .filter(|reply| reply.survey.cluster == peers.endpoint().identity.cluster)
        .filter(|reply| reply.survey.wall_ms.abs_diff(clock_ms) <= DATE_TOLERANCE_MS)
        .map(|reply| reply.contact.node)
        .chain([replica.id])
        .collect();
    is_quorum(stored.membership().get_joint_config(), &agreeing)
}
