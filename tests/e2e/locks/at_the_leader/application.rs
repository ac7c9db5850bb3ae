//! A Rust client that can tell whether the leader has accepted its release.

use std::collections::HashSet;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use evermind_client::{AcquireRequest, Client, Error, Telemetry, TelemetryEvent, new_uuid};

use crate::harness::TestCluster;

pub(super) struct Application {
    pub(super) client: Client,
    released: ReleasedKeys,
}

#[derive(Clone, Default)]
struct ReleasedKeys(Arc<Mutex<HashSet<String>>>);

impl Telemetry for ReleasedKeys {
    fn record(&self, event: &TelemetryEvent<'_>) {
        if let TelemetryEvent::Release { key, .. } = event {
            self.0.lock().unwrap().insert((*key).to_owned());
        }
    }
}

impl Application {
    /// Starts at a follower, and works until it has moved to the leader, which alone accepts.
    pub(super) async fn at_the_leader(cluster: &TestCluster) -> Self {
        let (leader, mut nodes) = (cluster.leader(), cluster.running());
        nodes.sort_by_key(|id| *id == leader);
        let url = |id| format!("http://{}", cluster.node(id).http);
        let released = ReleasedKeys::default();
        let client = Client::new(nodes.into_iter().map(url), &cluster.api_key)
            .unwrap()
            .with_timeout(Duration::from_secs(30))
            .with_telemetry(released.clone())
            .in_order();
        let application = Self { client, released };
        application.accepted_release().await;
        application
    }

    /// Makes scoped calls on new keys, until a call returns before its release is confirmed.
    /// Returns the key of that call.
    pub(super) async fn accepted_release(&self) -> String {
        let began = Instant::now();
        while began.elapsed() < Duration::from_mins(1) {
            let key = new_uuid();
            let request = AcquireRequest::new(&key, Duration::from_secs(30));
            let routine = async |_| Ok::<_, Error>(());
            self.client.with_lock(&request, routine).await.unwrap();
            if !self.released.0.lock().unwrap().contains(&key) {
                return key;
            }
        }
        panic!("no release was accepted");
    }
}
