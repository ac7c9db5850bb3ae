//! No secret reaches the log of a node, even at the most verbose level.

use serde_json::json;

use crate::harness::TestCluster;
use crate::harness::cluster::NODES;
use crate::harness::http::Request;

#[test]
fn the_most_verbose_log_has_no_secret() {
    let cluster = TestCluster::start_with(&["--log-level", "trace"]);
    let node = cluster.followers()[0];
    let licence = cluster.licence("team", &json!({}));
    let api_key = cluster.make_key(node, &licence);
    let client = cluster.client_with(node, &api_key);
    let session = client
        .post("/v1/sessions", &json!({ "ttl": 60_000 }))
        .text("id");
    let (uuid, idempotency_key) = ("the-holder-uuid", "the-idempotency-key");
    let acquire = json!({ "key": "k", "uuid": uuid, "session": session });
    let statuses = [
        client.post_once("/lock/acquire", idempotency_key, &acquire),
        client.release("k", uuid),
        client.post("/v1/sessions/keepalive", &json!({ "session": session })),
        client.post(&format!("/v1/sessions/{session}/keepalive"), &json!({})),
        client.get(&format!("/v1/session/{session}?apiKey={api_key}")),
        client.send(&Request::new("DELETE", format!("/v1/sessions/{session}")).bearer(&api_key)),
        client.post("/v1/sessions/close", &json!({ "session": session })),
        cluster.delete_key(node, &licence, &api_key),
    ];
    assert_eq!(
        statuses.map(|answer| answer.status),
        [200, 200, 200, 404, 404, 400, 204, 204]
    );
    cluster.client(node).settle();

    let logs = NODES.map(|id| cluster.node(id).log_text()).concat();
    let secrets = [
        &cluster.admin_token,
        &cluster.api_key,
        &licence.key,
        &api_key,
        &session["evs_".len()..],
        uuid,
        idempotency_key,
    ];
    let leaks = secrets.map(|secret| logs.lines().find(|line| line.contains(secret)));
    assert_eq!(leaks, [None; 7]);
    assert!(logs.contains("/v1/sessions/{name}"), "no access log");
}
