//! A cluster of one node is its own majority, so the node never steps down.

use std::time::{Duration, Instant};

use crate::harness::process::NodeProcess;
use crate::harness::{TestCluster, until};

/// Several times the silence after which the leader of a larger cluster steps down.
const OBSERVED: Duration = Duration::from_secs(4);

#[test]
fn a_single_node_stays_the_leader() {
    let prepared = TestCluster::prepare();
    let one = prepared.node(1);
    let mut arguments = one.arguments.clone();
    let members = arguments
        .iter_mut()
        .find(|argument| argument.to_string_lossy().contains(",2="))
        .expect("the value of --initial-cluster");
    let alone = members
        .to_string_lossy()
        .split(',')
        .next()
        .unwrap()
        .to_owned();
    *members = alone.into();
    let node = NodeProcess::new(
        1,
        one.http,
        one.data_dir.clone(),
        one.log.clone(),
        arguments,
    );
    node.start();
    let client = prepared.client(1);
    let ready = |client: &crate::harness::client::Client| {
        let request = crate::harness::http::Request::get("/readyz");
        client
            .try_send(&request)
            .is_ok_and(|answer| answer.status == 200)
    };
    until("the node is ready", Duration::from_secs(20), || {
        ready(&client).then_some(())
    });
    let since = Instant::now();
    let mut round = 0;
    while since.elapsed() < OBSERVED {
        round += 1;
        let uuid = format!("u-{round}");
        client.take("k", &uuid, 10_000);
        assert_eq!(client.release("k", &uuid).status, 200);
        assert!(
            ready(&client),
            "the node is no longer ready: {}",
            node.log_text()
        );
    }
}
