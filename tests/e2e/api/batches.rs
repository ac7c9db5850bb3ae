//! `POST /v1/batch` on a real cluster: an acquire that has to wait.

use std::time::Duration;

use serde_json::json;

use crate::harness::{TestCluster, until};

#[test]
fn a_queued_acquire_keeps_its_grant_only_if_it_is_repeated() {
    let cluster = TestCluster::start();
    let (client, other) = (cluster.client(1), cluster.client(2));
    let keys = ["repeated", "forgotten"];
    let body = |key| json!({ "key": key, "uuid": "b", "lease": 600_000, "retryDelay": 60_000 });
    for key in keys {
        client.take(key, "a", 600_000);
    }
    let batch =
        keys.map(|key| json!({ "op": "acquire", "body": body(key), "idempotencyKey": key }));
    let results = client.post("/v1/batch", &json!(batch)).json();
    for result in [&results[0], &results[1]] {
        assert_eq!(result["status"], 202, "{results}");
        assert!(result["logIndex"].is_u64(), "{results}");
    }

    let batch = keys.map(|key| json!({ "op": "release", "body": { "key": key, "uuid": "a" } }));
    let results = client.post("/v1/batch", &json!(batch)).json();
    assert!((0..2).all(|at| results[at]["status"] == 200), "{results}");
    let granted = other.post_once("/lock/acquire", "repeated", &body("repeated"));
    assert_eq!(granted.status, 200, "{granted}");
    // The first attempt and one retry, as for a single request that waits less than `retryDelay`.
    assert!(granted.number("lockAcquisitionAttempts") <= 2, "{granted}");

    let free = json!({ "key": "forgotten", "retryAttempts": 0 });
    until(
        "the unclaimed grant is released",
        Duration::from_mins(1),
        || (client.acquire(&free).status == 200).then_some(()),
    );
    assert_eq!(client.extend("repeated", "b", 1).token(), granted.token());
}
