//! `POST /v1/batch`: its operations behave like single requests.

mod limits;

use std::time::{Duration, Instant};

use axum::body::Body;
use evermind_api::{Access, AdminTokens, App, Limits, MetricsAccess};
use evermind_lock::outcome::{Outcome, Refusal};
use evermind_raft::api::NodeError;
use http::{Request, Response};
use serde_json::{Value, json};

use crate::support::fake::{Answer, Ends, Fake};
use crate::support::script::API_KEY;
use crate::support::server::{ADMIN_TOKEN, Server, post, refuse, right_headers, within};

const CLIENT: &str = "0123456789abcdef0123456789abcdef";

fn acquire(key: &str) -> Value {
    json!({ "op": "acquire", "body": { "key": key, "uuid": "u" } })
}

fn release(key: &str) -> Value {
    json!({ "op": "release", "body": { "key": key, "uuid": "u" } })
}

async fn with_metrics(answer: Answer) -> Server {
    let metrics = MetricsAccess::Tokens(AdminTokens::parse(ADMIN_TOKEN).unwrap());
    Server::start(answer).await.with_metrics(metrics)
}

async fn batch(server: &Server, operations: &[Value]) -> Vec<Value> {
    let reply = server
        .post("/v1/batch", json!(operations).to_string())
        .await;
    assert_eq!(reply.status, 200, "{reply:?}");
    reply.json().as_array().unwrap().clone()
}

/// Sends a batch without a connection, so that nothing writes its response.
async fn unwritten(app: &App, key: &str, operations: &[Value]) -> Response<Body> {
    let request = Request::post("/v1/batch")
        .header("host", "t")
        .header("authorization", format!("Bearer {key}"))
        .header("content-type", "application/json")
        .body(json!(operations).to_string().into());
    app.call(request.unwrap(), [127, 0, 0, 1].into()).await
}

fn statuses(results: &[Value]) -> Vec<u64> {
    let status = |result: &Value| result["status"].as_u64().unwrap();
    results.iter().map(status).collect()
}

async fn assert_counted(server: &Server, operation: &str, outcome: &str, count: usize) {
    let page = server.admin("GET", "/metrics", None).await.body;
    let labels = format!("operation=\"{operation}\",outcome=\"{outcome}\"");
    let line = format!("evermind_http_requests_total{{{labels}}} {count}");
    assert!(page.lines().any(|found| found == line), "{line}\n{page}");
}

/// Sends an operation as a single request, and returns the response in the form of a result.
async fn single(server: &Server, operation: &Value) -> Value {
    let path = match operation["op"].as_str().unwrap() {
        "keepAlive" => "/v1/sessions/keepalive".to_owned(),
        op => format!("/lock/{op}"),
    };
    let mut headers = right_headers();
    for (field, header) in [
        ("client", "evermind-client"),
        ("operation", "evermind-operation"),
        ("idempotencyKey", "idempotency-key"),
    ] {
        headers.extend((operation[field].as_str()).map(|value| format!("{header}: {value}")));
    }
    let body = operation["body"].to_string();
    let reply = server.post_with(&path, &headers, body).await;
    let mut result = json!({ "status": reply.status, "body": reply.json() });
    for (field, header) in [
        ("logIndex", "evermind-log-index"),
        ("retryAfter", "retry-after"),
    ] {
        if let Some(value) = reply.header(header) {
            result[field] = value.parse::<u64>().unwrap().into();
        }
    }
    result
}

#[tokio::test]
async fn each_operation_has_the_command_and_the_result_of_its_single_request() {
    let session = format!("evs_{CLIENT}");
    let operations = [
        acquire("a"),
        json!({ "op": "acquire", "body": { "keys": ["a", "b"], "uuid": "u", "softFail": true },
            "client": CLIENT, "operation": "9/4;6-7;open" }),
        json!({ "op": "acquire", "body": { "key": "a", "lease": 0 } }),
        json!({ "op": "acquire", "body": { "key": "", "softFail": true } }),
        json!({ "op": "acquire", "body": { "key": "a" }, "client": CLIENT }),
        json!({ "op": "extend", "body": { "key": "a", "uuid": "u", "extendBy": 5 },
            "idempotencyKey": "once" }),
        json!({ "op": "extend", "body": [] }),
        json!({ "op": "release", "body": { "key": "a", "uuid": "u" },
            "client": CLIENT, "operation": "10/4;close" }),
        json!({ "op": "release", "body": { "key": "a", "uuid": "u", "softFail": true },
            "client": CLIENT, "operation": "1/2" }),
        json!({ "op": "keepAlive", "body": { "session": session } }),
        json!({ "op": "keepAlive", "body": { "session": "none", "softFail": true } }),
    ];
    for answer in [
        Answer::Grant,
        refuse(Refusal::NotOwner),
        refuse(Refusal::Unauthorized),
        Answer::Error(NodeError::Unknown),
        Answer::Error(NodeError::TooManyOperations),
    ] {
        let server = Server::start(answer).await;
        let proposed = || server.fake.state.borrow().proposed.clone();
        let results = batch(&server, &operations).await;
        let batched = proposed();
        assert_eq!(results.len(), operations.len());
        for (operation, mut result) in operations.iter().zip(results) {
            let expected = single(&server, operation).await;
            if let Some(id) = result["body"].get_mut("requestId") {
                *id = expected["body"]["requestId"].clone();
            }
            assert_eq!(result, expected, "{operation}");
        }
        assert_eq!(proposed()[batched.len()..], batched);
    }
}

#[tokio::test]
async fn a_full_batch_is_answered_in_order_and_its_grants_are_kept() {
    let server = with_metrics(Answer::Grant).await;
    let operations: Vec<_> = (0..256).map(|n| acquire(&n.to_string())).collect();
    let results = batch(&server, &operations).await;
    assert_eq!(results.len(), 256);
    for (n, (result, command)) in results.iter().zip(server.fake.acquires()).enumerate() {
        assert_eq!(result["body"]["config"]["key"], n.to_string());
        assert_eq!(command.claim.first_key().as_str(), n.to_string());
    }
    let ends = server.fake.ends();
    assert_eq!((ends.delivered, ends.abandoned), (256, 0));
    assert_counted(&server, "acquire", "ok", 256).await;
    assert_counted(&server, "batch", "ok", 1).await;
}

#[tokio::test]
async fn a_malformed_operation_fails_alone() {
    let server = with_metrics(Answer::Grant).await;
    let operations = [
        json!(7),
        json!({ "op": "close", "body": {} }),
        json!({ "op": "release" }),
        acquire("a"),
        json!({ "op": "acquire", "body": { "key": "a" }, "more": 1 }),
        json!({ "op": "acquire", "body": { "key": "a" }, "client": 1 }),
        json!({ "op": { "acquire": null }, "body": { "key": "a" } }),
        json!(["acquire", { "key": "a" }, null, null, null]),
        json!({ "op": "acquire", "body": { "key": "a" }, "softFail": true }),
    ];
    let results = batch(&server, &operations).await;
    assert_eq!(
        statuses(&results),
        [400, 400, 400, 200, 400, 400, 400, 400, 400]
    );
    assert_eq!(results[2]["body"]["released"], false);
    assert_eq!(server.fake.acquires().len(), 1);
    assert_counted(&server, "other", "invalid_request", 4).await;
}

#[tokio::test]
async fn nothing_is_done_if_the_whole_batch_fails() {
    let server = Server::start(Answer::Grant).await;
    let one = acquire("a");
    for (body, status) in [
        (String::new(), 400),
        ("[]".into(), 400),
        (one.to_string(), 400),
        (format!("[{one},"), 400),
        (format!("[{one}] 1"), 400),
        (json!(vec![&one; 257]).to_string(), 400),
        (format!("[{one}{}]", " ".repeat(64 * 1024)), 413),
    ] {
        assert_eq!(
            server.post("/v1/batch", &body).await.status,
            status,
            "{body}"
        );
    }
    let body = format!("[{one}]");
    let reply = server.call("POST", "/v1/batch", "evk_wrong", Some(&body));
    assert_eq!(reply.await.status, 401);
    server.fake.expire_licences();
    assert_eq!(
        server.post("/v1/batch", body).await.code,
        "licence_inactive"
    );
    assert!(server.fake.state.borrow().proposed.is_empty());
}

#[tokio::test]
async fn a_queued_acquire_stays_in_the_queue_for_a_second() {
    let server = with_metrics(Answer::Outcome(Outcome::Queued)).await;
    let sent = Instant::now();
    let queued = json!({ "status": 202, "body": { "queued": true }, "logIndex": 7 });
    assert_eq!(batch(&server, &[acquire("a")]).await, [queued]);
    within(server.fake.until(|ends| ends.abandoned == 1)).await;
    assert!(sent.elapsed() >= Duration::from_secs(1));
    assert_counted(&server, "acquire", "queued", 1).await;
}

#[tokio::test]
async fn a_disconnect_cancels_every_acquire() {
    let server = with_metrics(Answer::Wait).await;
    let body = json!(vec![acquire("a"); 200]).to_string();
    let stream = server.send(post("/v1/batch", &right_headers(), body)).await;
    within(server.fake.until(|ends| ends.begun == 200)).await;
    drop(stream);
    within(server.fake.until(|ends| ends.abandoned == 200)).await;
    assert_counted(&server, "acquire", "disconnected", 200).await;
}

#[tokio::test]
async fn the_grants_of_a_response_that_is_not_written_are_released() {
    let fake = Fake::new(Answer::Grant);
    let app = App::new(fake.clone(), Limits::default(), Access::default());
    drop(unwritten(&app, API_KEY, &[acquire("a"), acquire("b")]).await);
    let ends = Ends {
        begun: 2,
        delivered: 0,
        abandoned: 2,
    };
    assert_eq!(fake.ends(), ends);
}

#[tokio::test]
async fn an_undecided_acquire_does_not_hold_its_batch_for_its_window() {
    let limits = Limits {
        answer_margin: Duration::from_millis(50),
        ..Limits::default()
    };
    let server = Server::with(Answer::Wait, limits).await;
    let long = json!({ "op": "acquire", "body": { "key": "a", "retryDelay": 60_000 } });
    let results = batch(&server, &[long, json!(0), release("a")]).await;
    assert_eq!(statuses(&results), [504, 400, 504]);
    assert_eq!(server.fake.ends().abandoned, 1);
}

#[tokio::test]
async fn unusual_bodies_pass_the_checks_of_the_fuzz_target() {
    let app = App::new(
        Fake::new(Answer::Grant),
        Limits::default(),
        Access::default(),
    );
    let deep = format!("{}{}", "[".repeat(30_000), "]".repeat(30_000));
    for body in [
        b"".as_slice(),
        b"null",
        b"[\"\xff\"]",
        b"\xef\xbb\xbf[0]",
        br#" {"key":"k\/"} "#,
        br#"{"key":"k","key":"k","softFail":true}"#,
        br#"{"\ud800":1e400}"#,
        br#"[{"\ud800":1},{"op":"acquire","op":"release"},1e400]"#,
        deep.as_bytes(),
        format!(r#"{{"key":"k","metadata":{{"a":{deep}}}}}"#).as_bytes(),
    ] {
        crate::fuzzed_batches::check(&app, API_KEY, body).await;
    }
}

#[tokio::test]
async fn a_shutdown_keeps_queued_acquires_for_their_second_and_then_cancels_them() {
    let mut server = Server::start(Answer::Outcome(Outcome::Queued)).await;
    let fake = server.fake.clone();
    let sent = Instant::now();
    batch(&server, &[acquire("a")]).await;
    server.begin_shutdown();
    server.ended().await;
    assert!(sent.elapsed() >= Duration::from_secs(1));
    assert_eq!(fake.ends().abandoned, 1);
}
