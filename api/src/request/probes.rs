//! Finds the members that do not respond. Only a leader learns that from its heartbeats.

use std::time::Duration;

use evermind_lock::command::NodeId;
use futures_util::future::join_all;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use crate::backend::Backend;

const TIMEOUT: Duration = Duration::from_secs(2);
/// The time for which a result is reused, so that readers cannot flood the members with probes.
const KEPT: Duration = Duration::from_secs(2);

/// The time and the silent members of the last round of probes.
#[derive(Default)]
pub(crate) struct Probes(Mutex<Option<(Instant, Vec<NodeId>)>>);

impl Probes {
    /// Returns the members that did not answer a recent probe.
    pub(crate) async fn silent_members(&self, backend: &impl Backend) -> Vec<NodeId> {
        let mut last = self.0.lock().await;
        if let Some((at, silent)) = &*last
            && at.elapsed() < KEPT
        {
            return silent.clone();
        }
        let members = backend.status().cluster.members;
        let probes = members.into_iter().map(|member| async move {
            let responds = timeout(TIMEOUT, backend.responds(member.id)).await;
            (responds != Ok(true)).then_some(member.id)
        });
        let silent: Vec<_> = join_all(probes).await.into_iter().flatten().collect();
        *last = Some((Instant::now(), silent.clone()));
        silent
    }
}
