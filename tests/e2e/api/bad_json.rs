//! Smoke test: a real node rejects invalid bodies, and continues to serve. `api/tests/http` has
//! the complete tables.

use crate::harness::TestCluster;
use crate::harness::http::Request;

#[test]
fn invalid_bodies_are_rejected_and_stop_no_node() {
    const JSON: &str = "application/json";
    let cluster = TestCluster::start();
    let client = cluster.client(1);
    client.take("k", "u", 60_000);
    // These would overflow the stack of a worker thread if they were parsed recursively.
    let nested = "[".repeat(30_000) + &"]".repeat(30_000);
    let in_field = format!(r#"{{"key":{nested}}}"#);
    let too_big = " ".repeat(3_000_000);
    // Only the lock table can reject this: more than 366 days would remain.
    let too_long = r#"{"key":"k","uuid":"u","extendBy":31622400000}"#;
    for (operation, content_type, body, status, code) in [
        ("acquire", JSON, r#"{"key":"k""#, 400, "invalid_request"),
        ("acquire", JSON, &nested, 400, "invalid_request"),
        ("acquire", JSON, &in_field, 400, "invalid_request"),
        ("acquire", JSON, &too_big, 413, "body_too_large"),
        ("acquire", "text/plain", "{}", 415, "unsupported_media_type"),
        ("extend", JSON, too_long, 400, "invalid_request"),
        ("release", JSON, r#"{"key":"k"}"#, 400, "invalid_request"),
    ] {
        let request = Request::post(format!("/lock/{operation}"), body);
        let request = request.with("Content-Type", content_type);
        let answer = client.send(&request.bearer(&client.api_key));
        assert_eq!((answer.status, &*answer.code()), (status, code), "{answer}");
        assert!(!answer.text("message").is_empty(), "{answer}");
    }
    // The limits are valid in the lock table too, not only in the HTTP layer.
    client.take(&"🔒".repeat(128), &"u".repeat(128), 86_400_000);
    client.take("a:b", "u", 1);
    assert_eq!(client.release("k", "u").status, 200);
    assert_eq!(cluster.running(), [1, 2, 3]);
}
