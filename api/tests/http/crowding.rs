//! A node whose connections or CPU time run out.

use evermind_api::Limits;
use evermind_lock::outcome::Refusal;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

use crate::support::fake::Answer;
use crate::support::script::API_KEY;
use crate::support::server::{Reply, Server, read_one, refuse};

const ACQUIRE: (&str, &str) = ("/lock/acquire", r#"{"key":"k"}"#);
const EXTEND: (&str, &str) = ("/lock/extend", r#"{"key":"k","uuid":"u","extendBy":1}"#);
const RELEASE: (&str, &str) = ("/lock/release", r#"{"key":"k","uuid":"u"}"#);
const SOFT_RELEASE: (&str, &str) = ("/lock/release", r#"{"key":"k","uuid":"u","softFail":true}"#);
const BATCH: (&str, &str) = ("/v1/batch", r#"[{"op":"acquire","body":{"key":"k"}}]"#);
const SESSION: (&str, &str) = ("/v1/sessions", r#"{"ttl":10000}"#);

async fn call(stream: &mut TcpStream, (path, body): (&str, &str)) -> Reply {
    let length = body.len();
    let request = format!(
        "POST {path} HTTP/1.1\r\nhost: t\r\nauthorization: Bearer {API_KEY}\r\ncontent-type: application/json\r\ncontent-length: {length}\r\n\r\n{body}"
    );
    stream.write_all(request.as_bytes()).await.unwrap();
    read_one(stream).await
}

/// Returns a node without room for another client, and the holders that fill it.
async fn at_its_cpu_limit() -> (Server, [TcpStream; 2]) {
    let limits = Limits {
        lock_connections_max: 3,
        ..Limits::default()
    };
    let server = Server::with(Answer::Grant, limits).await;
    let mut holders = [server.connect().await, server.connect().await];
    for stream in &mut holders {
        assert_eq!(call(stream, ACQUIRE).await.status, 200);
    }
    (server, holders)
}

#[tokio::test]
async fn new_clients_are_turned_away_and_holders_are_not() {
    let server = Server::with_slots(Answer::Grant, 30).await;
    let mut holders = Vec::new();
    for _ in 0..20 {
        let mut stream = server.connect().await;
        assert_eq!(call(&mut stream, ACQUIRE).await.status, 200);
        holders.push(stream);
    }

    let mut newcomer = server.connect().await;
    for request in [ACQUIRE, BATCH, SESSION] {
        let reply = call(&mut newcomer, request).await;
        assert_eq!(reply.error(), (429, "limit_reached"));
        assert!(reply.message().contains("--max-connections"));
    }
    // The clean-up of its acquire does not make it a holder.
    server.fake.answer(refuse(Refusal::LockNotFound));
    assert_eq!(call(&mut newcomer, RELEASE).await.status, 404);
    assert_eq!(call(&mut newcomer, SOFT_RELEASE).await.status, 200);
    server.fake.answer(Answer::Grant);
    assert_eq!(call(&mut newcomer, ACQUIRE).await.status, 429);

    assert_eq!(call(&mut holders[0], ACQUIRE).await.status, 200);
    let mut from_failed_node = server.connect().await;
    assert_eq!(call(&mut from_failed_node, EXTEND).await.status, 200);
    assert_eq!(call(&mut from_failed_node, ACQUIRE).await.status, 200);

    // Requests without a key do not keep a place among the holders.
    for stream in &mut holders[..2] {
        let request = b"GET /livez HTTP/1.1\r\nhost: t\r\n\r\n";
        stream.write_all(request).await.unwrap();
        read_one(stream).await;
    }
    assert_eq!(call(&mut newcomer, ACQUIRE).await.status, 200);
}

#[tokio::test]
async fn a_crowd_beyond_the_cpu_limit_is_told_to_retry_ever_later() {
    let (server, mut holders) = at_its_cpu_limit().await;

    let mut newcomer = server.connect().await;
    let mut pauses_s: Vec<u64> = Vec::new();
    for _ in 0..200 {
        let reply = call(&mut newcomer, ACQUIRE).await;
        assert_eq!(reply.error(), (429, "limit_reached"));
        pauses_s.push(reply.header("retry-after").unwrap().parse().unwrap());
    }
    assert_eq!(pauses_s[0], 1);
    assert!((2..=20).contains(&pauses_s[199]), "{pauses_s:?}");

    // The CPU limit takes no connection from a holder, old or new.
    for _ in 0..10 {
        let mut from_failed_node = server.connect().await;
        assert_eq!(call(&mut from_failed_node, EXTEND).await.status, 200);
        assert_eq!(call(&mut holders[0], ACQUIRE).await.status, 200);
    }
}

#[tokio::test]
async fn a_pool_that_ignores_retry_after_loses_its_refused_connections() {
    let (server, mut holders) = at_its_cpu_limit().await;
    let mut refused = server.connect().await;
    for _ in 0..256 {
        let reply = call(&mut refused, ACQUIRE).await;
        assert_eq!((reply.status, reply.header("connection")), (429, None));
    }
    let reply = call(&mut refused, ACQUIRE).await;
    assert_eq!(reply.error(), (429, "limit_reached"));
    assert_eq!(reply.header("connection"), Some("close"));

    // The errors of a holder close nothing.
    server.fake.answer(refuse(Refusal::LockNotFound));
    let reply = call(&mut holders[0], RELEASE).await;
    assert_eq!((reply.status, reply.header("connection")), (404, None));
}
