//! A cluster of one node is its own majority, so the node never steps down.

use std::time::{Duration, Instant};

use crate::harness::TestCluster;

/// Several times the silence after which the leader of a larger cluster steps down.
const OBSERVED: Duration = Duration::from_secs(4);

#[test]
fn a_single_node_stays_the_leader() {
    let cluster = TestCluster::start_alone();
    let client = cluster.client(1);
    let since = Instant::now();
    let mut round = 0;
    while since.elapsed() < OBSERVED {
        round += 1;
        let uuid = format!("u-{round}");
        client.take("k", &uuid, 10_000);
        assert_eq!(client.release("k", &uuid).status, 200);
        let ready = client.get("/readyz");
        assert_eq!(ready.status, 200, "the node is no longer ready: {ready}");
    }
}
