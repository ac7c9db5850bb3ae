//! Tests of the client against scripted nodes.

mod accounts;
mod dns;
mod events;
mod held;
mod hostile;
mod majority;
mod region;
mod silence;

use std::sync::{Arc, Mutex};

use evermind_protocol::{ApiKeyRequest, Code, CreateLicenceRequest, UpdateLicenceRequest, Wait};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::*;

const RELEASED: &str = r#"{"released":true,"message":null}"#;
const GRANTED: &str = r#"{"acquired":true,"lockAcquisitionAttempts":1,"config":{"key":"k","lease":5000,"retryAttempts":0,"retryDelay":0,"retryJitter":0,"uuid":"u-1","fifo":false},"message":null,"fencingToken":42,"expiresIn":5000,"waited":1000}"#;

/// The reaction of a node to one request.
enum Step {
    /// Returns this status and body.
    Answer(u16, &'static str),
    /// Returns an error like a proxy that cannot reach its node.
    Proxy(u16),
    /// Returns 429 with this `Retry-After` in seconds.
    RetryAfter(u64),
    /// Closes the connection without a response.
    Close,
    /// Never responds.
    Silence,
    /// Never responds, not even to `/livez`.
    Frozen,
    /// Has no leader, and refuses this request and every later one.
    Leaderless,
    /// Returns 504 after this time, like a proxy with an idle timeout.
    Cut(Duration),
    /// Returns 200 with this body after this time.
    Late(Duration, &'static str),
    /// Returns this status and body after this time.
    LateRefusal(Duration, u16, &'static str),
    /// Redirects to this address.
    Redirect(&'static str),
}

/// A request that a node received.
#[derive(Debug, Clone)]
struct Seen {
    line: String,
    headers: Vec<(String, String)>,
    body: Value,
}

impl Seen {
    fn header(&self, name: &str) -> &str {
        let found = self.headers.iter().find(|(header, _)| header == name);
        found.map_or("", |(_, value)| value)
    }

    /// The client and the number of its operation; empty for a read.
    fn operation(&self) -> (&str, &str) {
        let operation = self.header("evermind-operation");
        let sequence = operation.split('/').next().unwrap();
        (self.header("evermind-client"), sequence)
    }
}

/// A node on loopback that takes one step per request.
struct Node {
    url: String,
    seen: Arc<Mutex<Vec<Seen>>>,
    connections: Arc<Mutex<usize>>,
}

impl Node {
    async fn new(steps: Vec<Step>) -> Self {
        Self::in_region("", steps).await
    }

    async fn in_region(region: &'static str, steps: Vec<Step>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let seen = Arc::new(Mutex::new(Vec::new()));
        let connections = Arc::new(Mutex::new(0));
        let (log, count) = (Arc::clone(&seen), Arc::clone(&connections));
        let steps = Arc::new(Mutex::new(steps.into_iter()));
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                *count.lock().unwrap() += 1;
                let (steps, log) = (Arc::clone(&steps), Arc::clone(&log));
                tokio::spawn(converse(region, stream, steps, log));
            }
        });
        Self {
            url,
            seen,
            connections,
        }
    }

    fn seen(&self) -> Vec<Seen> {
        self.seen.lock().unwrap().clone()
    }
}

async fn converse(
    region: &str,
    stream: TcpStream,
    steps: Arc<Mutex<std::vec::IntoIter<Step>>>,
    log: Arc<Mutex<Vec<Seen>>>,
) {
    let mut stream = BufReader::new(stream);
    while let Some(seen) = read(&mut stream).await {
        let (is_frozen, is_leaderless, is_answer) = {
            let steps = steps.lock().unwrap();
            let next = steps.as_slice().first();
            (
                matches!(next, Some(Step::Frozen)),
                matches!(next, Some(Step::Leaderless)),
                matches!(next, Some(Step::Answer(..))),
            )
        };
        let is_alive_check = seen.line.starts_with("GET /livez");
        if is_leaderless && !is_alive_check {
            let refusal = "HTTP/1.1 503 X\r\ncontent-length: 20\r\n\r\n{\"code\":\"no_leader\"}";
            stream.write_all(refusal.as_bytes()).await.unwrap();
            continue;
        }
        // Health checks do not advance the script, unless it has an answer for `/readyz`.
        if is_alive_check || (seen.line.starts_with("GET /readyz") && !is_answer) {
            if is_frozen {
                std::future::pending::<()>().await;
            }
            let alive = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}";
            stream.write_all(alive).await.unwrap();
            continue;
        }
        log.lock().unwrap().push(seen);
        let step = steps.lock().unwrap().next();
        let (status, more, body) = match step {
            Some(Step::Answer(status, body)) => {
                let headers = format!("server: evermind\r\nevermind-region: {region}\r\n");
                (status, headers, body)
            }
            Some(Step::Proxy(status)) => (status, "server: a-proxy\r\n".to_owned(), "<html>"),
            Some(Step::RetryAfter(seconds)) => (429, format!("retry-after: {seconds}\r\n"), "{}"),
            Some(Step::Silence | Step::Frozen | Step::Leaderless) => std::future::pending().await,
            Some(Step::Cut(after)) => {
                tokio::time::sleep(after).await;
                (504, String::new(), "<html>")
            }
            Some(Step::Late(after, body)) => {
                tokio::time::sleep(after).await;
                (200, String::new(), body)
            }
            Some(Step::LateRefusal(after, status, body)) => {
                tokio::time::sleep(after).await;
                (status, String::new(), body)
            }
            Some(Step::Redirect(to)) => (307, format!("location: {to}\r\n"), ""),
            Some(Step::Close) | None => return,
        };
        let length = body.len();
        let answer = format!("HTTP/1.1 {status} X\r\n{more}content-length: {length}\r\n\r\n{body}");
        stream.write_all(answer.as_bytes()).await.unwrap();
    }
}

async fn read(stream: &mut BufReader<TcpStream>) -> Option<Seen> {
    let mut line = String::new();
    stream
        .read_line(&mut line)
        .await
        .ok()
        .filter(|length| *length > 0)?;
    let mut headers = Vec::new();
    loop {
        let mut header = String::new();
        stream.read_line(&mut header).await.ok()?;
        let Some((name, value)) = header.trim().split_once(": ") else {
            break;
        };
        headers.push((name.to_lowercase(), value.to_owned()));
    }
    let mut seen = Seen {
        line: line.trim().to_owned(),
        headers,
        body: Value::Null,
    };
    if let Ok(length) = seen.header("content-length").parse() {
        let mut body = vec![0; length];
        stream.read_exact(&mut body).await.ok()?;
        seen.body = serde_json::from_slice(&body).unwrap_or(Value::Null);
    }
    Some(seen)
}

fn client(nodes: &[&Node]) -> Client {
    let urls = nodes.iter().map(|node| &node.url);
    Client::new(urls, "evk_test").unwrap().in_order()
}

fn key_request() -> ApiKeyRequest {
    ApiKeyRequest {
        licence_key: "evl_1".to_owned(),
        ..ApiKeyRequest::default()
    }
}

fn request() -> AcquireRequest {
    AcquireRequest::new("k", Duration::from_secs(5)).with_wait(Wait::lasting(Duration::ZERO))
}

#[tokio::test]
async fn a_retry_has_the_same_uuid_and_is_the_same_operation() {
    let hung = Node::new(vec![Step::Close]).await;
    let leaderless = Node::new(vec![Step::Answer(503, r#"{"code":"no_leader"}"#)]).await;
    let unsure = Node::new(vec![Step::Answer(504, r#"{"code":"outcome_unknown"}"#)]).await;
    let good = Node::new(vec![Step::Answer(200, GRANTED)]).await;
    let nodes = [&hung, &leaderless, &unsure, &good];
    let grant = client(&nodes).acquire(&request()).await.unwrap();
    assert_eq!(grant.value.fencing_token, 42);
    assert_eq!(grant.body, GRANTED);

    let seen: Vec<Seen> = nodes.iter().flat_map(|node| node.seen()).collect();
    assert_eq!(seen.len(), 4);
    let first = &seen[0];
    assert_eq!(first.line, "POST /lock/acquire HTTP/1.1");
    assert_eq!(first.header("authorization"), "Bearer evk_test");
    assert_eq!(first.header("content-type"), "application/json");
    assert!(!first.body["uuid"].as_str().unwrap().is_empty());
    assert_eq!(first.header("evermind-operation"), "1/1;open");
    for again in &seen[1..] {
        assert_eq!(again.operation(), first.operation());
        assert_eq!(again.body, first.body);
    }
}

const EXPIRED: &str = r#"{"code":"client_expired"}"#;

#[tokio::test]
async fn an_operation_of_a_forgotten_client_is_sent_again_by_a_new_one() {
    let steps = vec![Step::Answer(409, EXPIRED), Step::Answer(200, RELEASED)];
    let node = Node::new(steps).await;
    client(&[&node]).release("k", "u").await.unwrap();
    let seen = node.seen();
    assert_ne!(seen[0].operation().0, seen[1].operation().0);
    assert_eq!(seen[0].body, seen[1].body);
}

const STALE: &str = r#"{"code":"operation_stale"}"#;

/// An extension would be applied twice.
#[tokio::test]
async fn an_extension_is_not_sent_again_if_it_may_have_been_applied() {
    for forgotten in [EXPIRED, STALE] {
        let hung = Node::new(vec![Step::Close]).await;
        let node = Node::new(vec![Step::Answer(409, forgotten)]).await;
        let extended = client(&[&hung, &node]).extend("k", "u", 1_000).await;
        assert_eq!(extended.unwrap_err().code(), Some(&Code::OutcomeUnknown));
        assert_eq!(node.seen().len(), 1);
    }
}

/// It finds the grant of its uuid.
#[tokio::test]
async fn an_acquire_is_sent_again_if_it_may_have_been_applied() {
    let hung = Node::new(vec![Step::Close]).await;
    let steps = vec![Step::Answer(409, EXPIRED), Step::Answer(200, GRANTED)];
    let node = Node::new(steps).await;
    client(&[&hung, &node]).acquire(&request()).await.unwrap();
    let seen = node.seen();
    assert_eq!(seen[0].body["uuid"], seen[1].body["uuid"]);
    assert_ne!(seen[0].operation().0, seen[1].operation().0);
}

#[tokio::test]
async fn a_release_has_succeeded_if_the_lock_was_released_by_an_earlier_try() {
    let free = r#"{"code":"lock_not_found","message":"it is free"}"#;
    let hung = Node::new(vec![Step::Close]).await;
    let steps = vec![Step::Answer(409, EXPIRED), Step::Answer(404, free)];
    let node = Node::new(steps).await;
    let released = client(&[&hung, &node]).release("k", "u").await.unwrap();
    assert!(released.value.released);

    // The first try of this one was not applied.
    let steps = vec![Step::Answer(409, EXPIRED), Step::Answer(404, free)];
    let node = Node::new(steps).await;
    let released = client(&[&node]).release("k", "u").await;
    assert_eq!(released.unwrap_err().code(), Some(&Code::LockNotFound));
}

#[tokio::test]
async fn two_calls_are_two_operations_on_one_connection() {
    let node = Node::new(vec![Step::Answer(200, GRANTED), Step::Answer(200, GRANTED)]).await;
    let client = client(&[&node]);
    client.acquire(&request()).await.unwrap();
    client.acquire(&request()).await.unwrap();
    let seen = node.seen();
    assert_ne!(seen[0].operation(), seen[1].operation());
    assert_ne!(seen[0].body["uuid"], seen[1].body["uuid"]);
    assert_eq!(*node.connections.lock().unwrap(), 1);
}

#[tokio::test]
async fn the_deadline_counts_from_the_start_of_the_request() {
    let slow = Duration::from_millis(200);
    let node = Node::new(vec![Step::Close, Step::Late(slow, GRANTED)]).await;
    let before = Moment::now();
    let grant = client(&[&node]).acquire(&request()).await.unwrap();
    let after = Moment::now();
    assert!(
        before <= grant.sent && grant.sent.plus(slow) <= grant.received && grant.received <= after
    );
    // waited 1000 + expiresIn 5000, less 1%.
    assert_eq!(
        grant.deadline(),
        grant.sent.plus(Duration::from_millis(5_940))
    );
}

#[tokio::test]
async fn a_refusal_is_not_retried() {
    let held = r#"{"acquired":false,"message":"held by another","code":"lock_held","status":423,"requestId":"r-7"}"#;
    let node = Node::new(vec![Step::Answer(423, held)]).await;
    let other = Node::new(vec![]).await;
    let error = client(&[&node, &other])
        .acquire(&request())
        .await
        .unwrap_err();
    assert_eq!(error.code(), Some(&Code::LockHeld));
    assert_eq!(error.to_string(), "held by another (lock \"k\")");
    assert!(other.seen().is_empty());
}

#[tokio::test]
async fn a_silent_node_is_avoided_by_later_calls() {
    let silent = Node::new(vec![Step::Silence]).await;
    let good = Node::new(vec![Step::Answer(
        200,
        r#"{"released":true,"message":null}"#,
    )])
    .await;
    let client = client(&[&silent, &good]).with_response_timeout(Duration::from_millis(100));
    client.release("k", "u").await.unwrap();
    assert_eq!(silent.seen()[0].operation(), good.seen()[0].operation());
    // Later calls start at the node that answered.
    assert_eq!(client.nodes.route.next(|_| true), Some(1));
}

#[tokio::test]
async fn a_rate_limited_request_waits_as_long_as_the_server_asks() {
    let node = Node::new(vec![Step::RetryAfter(1), Step::Answer(200, RELEASED)]).await;
    let start = Moment::now();
    client(&[&node]).release("k", "u").await.unwrap();
    assert!(Moment::now().since(start) >= Duration::from_secs(1));
    // Longer than the client retries at all: it fails immediately.
    let node = Node::new(vec![Step::RetryAfter(3600)]).await;
    let error = client(&[&node]).release("k", "u").await.unwrap_err();
    let Error::Refused(problem) = error else {
        panic!("{error}")
    };
    assert_eq!(
        (problem.status, problem.retry_after),
        (429, Some(Duration::from_hours(1)))
    );
}

#[tokio::test]
async fn query_parameters_are_encoded() {
    let lock = r#"{"key":"a/b ü","fencingToken":1,"expiresIn":2,"waiting":3,"fifo":true}"#;
    let page = r#"{"locks":[],"cursor":"c"}"#;
    let node = Node::new(vec![Step::Answer(200, lock), Step::Answer(200, page)]).await;
    let client = client(&[&node]);
    assert_eq!(client.show("a/b ü", true).await.unwrap().value.waiting, 3);
    let page = client
        .list("a&b", Some("x="), Some(5), false)
        .await
        .unwrap();
    assert_eq!(page.value.cursor.as_deref(), Some("c"));
    let lines: Vec<String> = node.seen().into_iter().map(|seen| seen.line).collect();
    assert_eq!(
        lines[0],
        "GET /v1/locks?key=a%2Fb%20%C3%BC&consistency=stale HTTP/1.1"
    );
    assert_eq!(
        lines[1],
        "GET /v1/locks?prefix=a%26b&cursor=x%3D&limit=5 HTTP/1.1"
    );
}

#[tokio::test]
async fn a_response_of_another_api_is_an_error() {
    let node = Node::new(vec![
        Step::Answer(200, "<html>"),
        Step::Answer(404, "<html>"),
    ])
    .await;
    let client = client(&[&node]);
    assert!(matches!(
        client.show("k", false).await,
        Err(Error::UnexpectedResponse { status: 200, .. })
    ));
    let error = client.show("k", false).await.unwrap_err();
    assert!(matches!(error, Error::Refused(problem) if problem.code_text == "http_404"));
}

#[tokio::test]
async fn a_health_check_is_not_retried() {
    let node = Node::new(vec![Step::Answer(503, "{}"), Step::Answer(200, "{}")]).await;
    let client = client(&[&node]);
    let endpoint = &client.endpoints()[0];
    assert!(!client.is_ready(endpoint).await.unwrap());
    assert!(client.is_ready(endpoint).await.unwrap());
    assert_eq!(node.seen().len(), 2);
}

#[test]
fn invalid_arguments_are_rejected_without_a_request() {
    let none: [&str; 0] = [];
    assert!(matches!(Client::new(none, "k"), Err(Error::NoEndpoint)));
    assert!(matches!(
        Client::new(["http://a:1"], ""),
        Err(Error::ApiKey)
    ));
    assert!(matches!(
        Client::new(["http://a:1"], "a\nb"),
        Err(Error::ApiKey)
    ));
    assert!(matches!(
        Client::new(["ftp://a:1"], "k"),
        Err(Error::Endpoint { .. })
    ));
}

#[tokio::test]
async fn a_client_moves_on_once_if_its_node_asks_for_that() {
    let busy = || {
        Step::Answer(
            200,
            r#"{"id":"evs_1","expiresIn":1000,"preferOtherNode":true}"#,
        )
    };
    let first = Node::new(vec![busy(), busy()]).await;
    let second = Node::new(vec![busy(), busy()]).await;
    let client = client(&[&first, &second]);
    let before = Moment::now();
    for _ in 0..3 {
        client.keep_session("evs_1").await.unwrap();
        // The response to an older request must not lead back.
        client.nodes.prefer(0, before);
    }
    assert_eq!((first.seen().len(), second.seen().len()), (1, 2));
}
