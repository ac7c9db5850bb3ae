//! An accepted release is ordered before every later acquire, through any node.

use std::time::Duration;

use serde_json::json;

use super::application::Application;
use crate::harness::TestCluster;
use crate::harness::http::Connection;
use crate::load::masses::sized;

#[tokio::test]
async fn slow_a_try_through_any_node_gets_the_lock_after_a_scoped_call() {
    let cluster = TestCluster::start();
    let application = Application::at_the_leader(&cluster).await;
    let term = || cluster.status(cluster.leader()).unwrap()["term"].clone();
    let first_term = term();
    // A handshake would give the release time to commit.
    let mut nodes = [1, 2, 3].map(|id| {
        let client = cluster.client(id);
        (Connection::open(client.address).unwrap(), client)
    });
    let tries = sized(150, 10_000);
    let mut refusals = Vec::new();
    for number in 0..tries {
        let (connection, client) = &mut nodes[number % 3];
        let key = application.accepted_release().await;
        // This blocks the runtime, so the application cannot repeat its release meanwhile.
        let request = client.request("/lock/acquire", &json!({ "key": key, "retryAttempts": 0 }));
        let answer = connection.call(&request, Duration::from_secs(30)).unwrap();
        if answer.status != 200 {
            refusals.push(answer.to_string());
        }
    }
    println!("{} of {tries} tries got the lock", tries - refusals.len());
    // The order holds within one term, and other tests can starve a small run into an election.
    let is_excused = sized(term() != first_term, false);
    assert!(refusals.is_empty() || is_excused, "{refusals:#?}");
}
