//! A pool grants each member once, and its waiter gets the member that becomes free.

use std::time::Duration;

use serde_json::json;

use crate::harness::{TestCluster, until};

#[test]
fn a_waiter_gets_the_released_member() {
    let cluster = TestCluster::start();
    let member_of = |node, uuid: &str| {
        let body = json!({ "anyOf": ["a", "b"], "uuid": uuid, "lease": 600_000, "wait": 60_000 });
        cluster.client(node).acquire(&body).json()["config"]["key"].clone()
    };
    let (first, second) = (member_of(1, "first"), member_of(2, "second"));
    assert_ne!(first, second);
    assert_eq!(member_of(3, "second"), second);

    let client = cluster.client(1);
    let start = client.get("/v1/events?wait=0").json()["cursor"].clone();
    std::thread::scope(|scope| {
        let third = scope.spawn(|| member_of(3, "third"));
        until("the third request waits", Duration::from_secs(30), || {
            (client.waiting("a") == Some(1)).then_some(())
        });
        // A release may name any member.
        let release = json!({ "key": first, "uuid": "second", "outcome": "failure" });
        assert_eq!(client.post("/lock/release", &release).status, 200);
        assert_eq!(third.join().unwrap(), second);
    });

    let event = |kind: &str| {
        let path = format!(
            "/v1/events?wait=5000&types={kind}&after={}",
            start.as_str().unwrap()
        );
        client.get(&path).json()["events"][0].clone()
    };
    assert_eq!(event("released")["outcome"], "failure");
    assert_eq!(event("wait_ended")["reason"], "other_member");
    assert_eq!(event("wait_ended")["key"], first);
}
