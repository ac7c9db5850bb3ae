//! `Prefer: respond-async` and `Evermind-Prefer`.

use evermind_raft::api::NodeError;
use serde_json::{Value, json};
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;

use crate::support::fake::Answer;
use crate::support::server::{Reply, Server, post, read_to_close, right_headers, within};

const PREFER: &str = "prefer: respond-async";
const CLIENT: &str = "evermind-client: 0123456789abcdef0123456789abcdef";
const RELEASE: &str = "/lock/release";

fn headers(more: &[&str]) -> Vec<String> {
    let mut headers = right_headers();
    headers.extend(more.iter().map(|line| (*line).to_owned()));
    headers
}

/// Acquires `key`, and returns the body of its release.
async fn hold(server: &Server, key: &str, lease_ms: u64) -> Value {
    let body = json!({ "key": key, "uuid": "u", "lease": lease_ms });
    let reply = server.post("/lock/acquire", body.to_string()).await;
    assert_eq!(reply.status, 200, "{}", reply.body);
    json!({ "key": key, "uuid": "u" })
}

/// Sends a request, and returns once its first release is waiting for its commit.
async fn begin(server: &Server, path: &str, more: &[&str], body: &Value) -> TcpStream {
    server.fake.answer(Answer::Wait);
    let mut changes = server.fake.state.subscribe();
    let before = changes.borrow().proposed.len();
    let stream = server
        .send(post(path, &headers(more), body.to_string()))
        .await;
    within(changes.wait_for(|state| state.proposed.len() > before))
        .await
        .unwrap();
    stream
}

/// Returns the status of a request whose commit takes a while.
async fn status(server: &Server, path: &str, more: &[&str], body: &Value) -> u16 {
    let mut stream = begin(server, path, more, body).await;
    server.fake.answer(Answer::Apply);
    Reply::parse(&read_to_close(&mut stream).await).status
}

#[tokio::test]
async fn the_head_precedes_the_commit_and_the_body_is_the_outcome() {
    for (answer, expected) in [
        (Answer::Apply, r#""released":true"#),
        (
            Answer::Error(NodeError::Unknown),
            r#""code":"outcome_unknown""#,
        ),
    ] {
        let server = Server::start(Answer::Apply).await;
        let release = hold(&server, "a", 5_000).await;
        let mut stream = begin(
            &server,
            RELEASE,
            &["prefer: wait=1, Respond-Async; x"],
            &release,
        )
        .await;
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(within(stream.read_u8()).await.unwrap());
        }
        let head = Reply::parse(&head);
        assert_eq!(head.status, 202);
        assert_eq!(head.header("x-accel-buffering"), Some("no"));
        assert_eq!(head.header("preference-applied"), Some("respond-async"));
        assert!(head.header("evermind-cluster").is_some());

        server.fake.answer(answer);
        let body = String::from_utf8(read_to_close(&mut stream).await).unwrap();
        assert!(
            body.contains(expected) && body.ends_with("0\r\n\r\n"),
            "{body}"
        );
    }
}

#[tokio::test]
async fn only_a_holder_that_asks_with_1_to_60_s_left_is_accepted() {
    let server = Server::start(Answer::Apply).await;
    for (lease_ms, expected) in [(999, 200), (1_000, 202), (60_000, 202), (60_001, 200)] {
        let release = hold(&server, "a", lease_ms).await;
        assert_eq!(
            status(&server, RELEASE, &[PREFER], &release).await,
            expected,
            "{lease_ms}"
        );
    }
    let release = hold(&server, "a", 5_000).await;
    let other = json!({ "key": "a", "uuid": "other" });
    assert!(status(&server, RELEASE, &[PREFER], &other).await >= 400);
    assert_eq!(status(&server, RELEASE, &[], &release).await, 200);
    let release = hold(&server, "a", 5_000).await;
    let quoted = r#"prefer: x="a,respond-async,b""#;
    assert_eq!(status(&server, RELEASE, &[quoted], &release).await, 200);
}

#[tokio::test]
async fn a_release_that_deduplication_will_not_execute_is_not_accepted() {
    let server = Server::start(Answer::Apply).await;
    for (lines, expected) in [
        // An unknown client, a new one, a replay, the next operation, and a settled one.
        (&[PREFER, CLIENT, "evermind-operation: 1/1"][..], 409),
        (&[PREFER, CLIENT, "evermind-operation: 1/1;open"], 202),
        (&[PREFER, CLIENT, "evermind-operation: 1/1"], 200),
        (&[PREFER, CLIENT, "evermind-operation: 3/3"], 202),
        (&[PREFER, CLIENT, "evermind-operation: 2/2"], 409),
        (&[PREFER, "idempotency-key: one"], 202),
        (&[PREFER, "idempotency-key: one"], 200),
    ] {
        let release = hold(&server, "a", 5_000).await;
        assert_eq!(
            status(&server, RELEASE, lines, &release).await,
            expected,
            "{lines:?}"
        );
    }
}

#[tokio::test]
async fn a_batch_is_accepted_only_as_a_whole() {
    let server = Server::start(Answer::Apply).await;
    for (op, body, expected) in [
        ("release", hold(&server, "b", 5_000).await, 202),
        ("release", json!({ "key": "free", "uuid": "u" }), 200),
        ("release", json!({}), 200),
        ("acquire", json!({ "key": "c" }), 200),
    ] {
        let release = hold(&server, "a", 5_000).await;
        let batch = json!([{ "op": "release", "body": release }, { "op": op, "body": body }]);
        assert_eq!(
            status(&server, "/v1/batch", &[PREFER], &batch).await,
            expected,
            "{batch}"
        );
    }
}

#[tokio::test]
async fn a_node_invites_clients_while_it_leads_and_half_of_its_connections_are_free() {
    let server = Server::with_slots(Answer::Grant, 8).await;
    let invites = async || {
        server
            .anonymous("GET", "/readyz")
            .await
            .header("evermind-prefer")
            == Some("this-node")
    };
    assert!(invites().await);
    server.fake.answer(Answer::Error(NodeError::Stopping));
    assert!(!invites().await);
    server.fake.answer(Answer::Grant);
    let _open = (
        server.idle().await,
        server.idle().await,
        server.idle().await,
    );
    assert!(!invites().await);
}

#[tokio::test]
async fn an_accepted_release_keeps_its_outcome() {
    let server = Server::start(Answer::Apply).await;
    let mut release = hold(&server, "a", 5_000).await;
    release["outcome"] = json!("success");
    assert_eq!(status(&server, RELEASE, &[PREFER], &release).await, 202);
    assert!(server.fake.releases()[0].outcome.is_some());
}
