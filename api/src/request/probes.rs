//! Active checks of the cluster: the state of each member, and whether a write commits.

use std::collections::BTreeMap;
use std::time::Duration;

use evermind_lock::command::{Action, NodeId};
use evermind_raft::api::MemberState;
use futures_util::future::join_all;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use crate::backend::Backend;

/// A member that has not responded by then counts as unreachable, so that it cannot block the
/// report on the other members.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Long enough for two syncs of 1 s, and shorter than the 3 s for which the command line waits.
const COMMIT_TIMEOUT: Duration = Duration::from_millis(2_500);
/// The time for which a result is reused, so that readers cannot flood the members or the log.
const KEPT: Duration = Duration::from_secs(2);

/// The last result of a probe, and the time at which it ended.
type Last<T> = Mutex<Option<(Instant, T)>>;

#[derive(Default)]
pub(crate) struct Probes {
    members: Last<BTreeMap<NodeId, MemberState>>,
    commit: Last<bool>,
}

impl Probes {
    /// Returns the state that each member reported to a recent probe.
    pub(crate) async fn members(&self, backend: &impl Backend) -> BTreeMap<NodeId, MemberState> {
        reuse_or(&self.members, async {
            let members = backend.status().cluster.members;
            let probes = members.into_iter().map(|member| async move {
                let state = timeout(TIMEOUT, backend.probe(member.id)).await;
                (member.id, state.unwrap_or(MemberState::Unreachable))
            });
            join_all(probes).await.into_iter().collect()
        })
        .await
    }

    /// Returns `true` if a recent write without an effect was committed in time.
    pub(crate) async fn commits(&self, backend: &impl Backend) -> bool {
        reuse_or(&self.commit, async {
            let write = backend.decide(Action::KeepSessions(Vec::new()));
            matches!(timeout(COMMIT_TIMEOUT, write).await, Ok(Ok(_)))
        })
        .await
    }
}

async fn reuse_or<T: Clone>(last: &Last<T>, probe: impl Future<Output = T>) -> T {
    let mut last = last.lock().await;
    if let Some((at, result)) = &*last
        && at.elapsed() < KEPT
    {
        return result.clone();
    }
    let result = probe.await;
    *last = Some((Instant::now(), result.clone()));
    result
}
