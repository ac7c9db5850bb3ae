//! Event streams and long polling.

use std::time::Duration;

use evermind_api::{Access, App, Limits};
use evermind_lock::claim::LockMode;
use evermind_lock::lock_event::{
    AcquireParams, EventDetails, LockChange, LockEvent, SessionEnd, WaitEnd,
};
use evermind_lock::names::{Key, Metadata, Owner, Resource, TenantId};
use evermind_lock::outcome::HeldReason;
use evermind_raft::api::NodeError;
use serde_json::json;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

use crate::support::fake::{Answer, Fake};
use crate::support::fixtures::TESTS;
use crate::support::script::API_KEY;
use crate::support::server::{Server, read_to_close, short, within};

/// Appends an event of `tests`, the tenant of [`API_KEY`].
fn happens(fake: &Fake, log_index: u64, key: &str, change: LockChange) {
    happens_to(fake, log_index, "tests", key, change);
}

fn happens_to(fake: &Fake, log_index: u64, tenant: &str, key: &str, change: LockChange) {
    let resource = Resource {
        tenant: TenantId::new(tenant).unwrap(),
        key: Key::new(key).unwrap(),
    };
    let description = evermind_lock::command::Description {
        owner: Some(Owner::new("ann").unwrap()),
        metadata: Some(Metadata::new(r#"{"job":7}"#).unwrap()),
    };
    let event = LockEvent {
        resource,
        change,
        at_ms: 1_500,
        held_ms: matches!(change, LockChange::ForceReleased(_)).then_some(900),
        details: matches!(change, LockChange::Granted(..))
            .then(|| Box::new(EventDetails::Client(description, LockMode::Exclusive))),
        asked: AcquireParams::default(),
        outcome: None,
        api_key: None,
    };
    fake.events
        .log
        .append(&mut vec![(log_index, event)], log_index);
}

async fn open(server: &Server, path: &str, lines: &str) -> TcpStream {
    let head =
        format!("GET {path} HTTP/1.1\r\nhost: t\r\nauthorization: Bearer {API_KEY}\r\n{lines}\r\n");
    server.send(head).await
}

/// Opens a stream, and reads it up to its first `progress` event.
async fn watch(server: &Server, path: &str) -> TcpStream {
    let mut stream = open(server, path, "").await;
    read_until(&mut stream, "progress").await;
    stream
}

/// Reads until `text` arrives, and returns everything since the last call.
async fn read_until(stream: &mut TcpStream, text: &str) -> String {
    let mut bytes = Vec::new();
    loop {
        let so_far = String::from_utf8_lossy(&bytes).into_owned();
        if so_far.contains(text) {
            return so_far;
        }
        let read = within(stream.read_buf(&mut bytes)).await.unwrap();
        assert_ne!(read, 0, "closed before {text:?}: {so_far}");
    }
}

#[tokio::test]
async fn a_stream_has_the_events_that_the_client_asked_for() {
    let server = Server::start(Answer::Grant).await;
    let path = "/v1/events?prefix=a%2F&types=granted,wait_ended";
    let mut stream = open(&server, path, "").await;
    let head = read_until(&mut stream, r#"{"type":"progress","cursor":"c1c1c1c1-9"}"#).await;
    assert!(
        head.contains("content-type: application/x-ndjson"),
        "{head}"
    );
    happens(&server.fake, 10, "b", LockChange::Granted(5, None));
    happens_to(
        &server.fake,
        10,
        "others",
        "a/1",
        LockChange::Granted(6, None),
    );
    happens(&server.fake, 11, "a/1", LockChange::Queued(8));
    happens(&server.fake, 12, "a/1", LockChange::Granted(7, Some(3)));
    let end = WaitEnd::Refused(HeldReason::WindowPassed);
    happens(&server.fake, 13, "a/1", LockChange::WaitEnded(8, end));
    let text = read_until(
        &mut stream,
        "\"window_passed\",\"waitedMs\":1500,\"clusterMs\":1500}\n",
    )
    .await;
    let events: Vec<&str> = text.lines().filter(|line| line.starts_with('{')).collect();
    assert_eq!(
        events,
        [
            r#"{"type":"granted","cursor":"c1c1c1c1-12-1","key":"a/1","fencingToken":7,"ticket":3,"waitedMs":1500,"owner":"ann","metadata":{"job":7},"clusterMs":1500}"#,
            r#"{"type":"wait_ended","cursor":"c1c1c1c1-13-1","key":"a/1","ticket":8,"reason":"window_passed","waitedMs":1500,"clusterMs":1500}"#,
        ]
    );
}

#[tokio::test]
async fn a_browser_resumes_after_the_last_event() {
    let server = Server::start(Answer::Grant).await;
    for index in 10..13 {
        happens(&server.fake, index, "k", LockChange::Released(index));
    }
    let lines = "accept: text/event-stream\r\nlast-event-id: c1c1c1c1-11-1\r\n";
    // The browser repeats its original URL, which requested a snapshot.
    let mut stream = open(&server, "/v1/events?snapshot=true", lines).await;
    let text = read_until(&mut stream, "progress").await;
    assert!(text.contains("content-type: text/event-stream"), "{text}");
    let first = "id: c1c1c1c1-12-1\ndata: {\"type\":\"released\",";
    assert_eq!(text.matches("data: ").count(), 2, "{text}");
    assert!(text.contains(first), "{text}");
}

#[tokio::test]
async fn a_snapshot_comes_before_the_changes() {
    let server = Server::start(Answer::Grant).await;
    server.fake.claim(TESTS, "k/b", "u");
    happens(&server.fake, 10, "k", LockChange::Granted(50, None));
    let mut stream = open(&server, "/v1/events?snapshot=true", "").await;
    let text = read_until(&mut stream, "progress").await;
    let types: Vec<_> = text
        .split(r#"{"type":""#)
        .skip(1)
        .map(|event| event.split('"').next().unwrap())
        .collect();
    // The snapshot is as of entry 9.
    assert_eq!(types, ["held", "held", "granted", "progress"]);
    let mut one = open(&server, "/v1/events?snapshot=true&key=k", "").await;
    let text = read_until(&mut one, "progress").await;
    assert_eq!(text.matches("held").count(), 1, "{text}");
    // More than 4 MiB of locks.
    (0..7_000).for_each(|key| server.fake.claim(TESTS, &format!("many{key:500}"), "u"));
    let many = server.get("/v1/events?snapshot=true&prefix=many").await;
    assert_eq!(many.error(), (429, "limit_reached"));
    assert_eq!(many.json()["snapshotTooLarge"], true);
    let state = server.fake.state.borrow();
    let limits: Vec<_> = state.listings.iter().map(|listing| listing.limit).collect();
    assert_eq!(limits, [usize::MAX, usize::MAX]);
    assert_eq!(state.linearizable_reads, 3);
}

#[tokio::test]
async fn a_watch_of_one_key_lists_only_a_lock_with_many_holders() {
    let server = Server::start(Answer::Apply).await;
    let mut holders = 0;
    for (wanted, observers, listings) in [(0, 1, 0), (100, 50, 0), (101, 1, 1)] {
        for _ in holders..wanted {
            let shared = json!({"key": "a", "mode": "shared"});
            assert_eq!(server.lock("acquire", API_KEY, shared).await.status, 200);
        }
        holders = wanted;
        let mut streams = Vec::new();
        for _ in 0..observers {
            streams.push(open(&server, "/v1/events?snapshot=true&key=a", "").await);
        }
        for stream in &mut streams {
            let text = read_until(stream, "progress").await;
            assert_eq!(text.matches(r#""type":"held""#).count(), holders);
        }
        assert_eq!(server.fake.state.borrow().listings.len(), listings);
    }
}

#[tokio::test]
async fn a_request_can_wait_for_events() {
    let server = Server::start(Answer::Grant).await;
    server.fake.advance(70);
    let none = server.get("/v1/events?wait=0").await;
    assert_eq!(
        none.json(),
        json!({ "events": [], "cursor": "c1c1c1c1-9", "clusterMs": 70 })
    );
    let waiting = server.get("/v1/events?wait=60000&key=k&after=c1c1c1c1-9");
    let event = async {
        happens(&server.fake, 10, "k2", LockChange::Granted(4, None));
        happens(&server.fake, 11, "k", LockChange::Expired(4));
    };
    let (reply, ()) = tokio::join!(waiting, event);
    assert_eq!(reply.json()["cursor"], "c1c1c1c1-11");
    assert_eq!(reply.json()["events"][0]["type"], "expired");
    assert_eq!(reply.json()["events"][1], json!(null));

    let path = "/admin/events?wait=0&after=c1c1c1c1-10";
    let reply = server.admin("GET", path, None).await;
    assert_eq!(reply.json()["events"][0]["identity"], "tests");
}

#[tokio::test]
async fn unavailable_cursors_and_invalid_parameters_are_refused() {
    let server = Server::start(Answer::Grant).await;
    for gone in ["c1c1c1c1-3", "c2c2c2c2-9"] {
        let reply = server.get(&format!("/v1/events?after={gone}")).await;
        assert_eq!(reply.error(), (410, "cursor_gone"));
    }
    happens(&server.fake, 12, "k", LockChange::Released(1));
    let gone = server.get("/v1/events?after=c1c1c1c1-3").await.json();
    assert_eq!(
        [&gone["oldest"], &gone["newest"]],
        ["c1c1c1c1-9", "c1c1c1c1-12"]
    );
    for wrong in [
        "after=x",
        "wait=60001",
        "wait=25s",
        "types=grant",
        "snapshot=1",
        "snapshot=true&wait=1",
        "key=a&prefix=b",
        "key=",
    ] {
        let reply = server.get(&format!("/v1/events?{wrong}")).await;
        assert_eq!(reply.error(), (400, "invalid_request"), "{wrong}");
    }
}

#[tokio::test]
async fn a_stream_ends_with_its_api_key() {
    let server = Server::start(Answer::Grant).await;
    let mut stream = watch(&server, "/v1/events").await;
    server.fake.revoke_licences();
    happens(&server.fake, 10, "k", LockChange::Granted(4, None));
    // The last chunk is empty, and the connection can be used again.
    let rest = read_until(&mut stream, "0\r\n\r\n").await;
    assert!(!rest.contains("granted"), "{rest}");
    assert!(rest.contains(r#"{"type":"error","status":403}"#), "{rest}");
}

#[tokio::test]
async fn a_quiet_stream_stays_open_and_ends_first_in_a_shutdown() {
    let mut server = Server::with(Answer::Grant, short()).await;
    let mut stream = watch(&server, "/v1/events").await;
    // Longer than an idle connection may live.
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    happens(&server.fake, 10, "k", LockChange::Granted(4, None));
    read_until(&mut stream, "granted").await;
    server.begin_shutdown();
    let rest = String::from_utf8(read_to_close(&mut stream).await).unwrap();
    // The final `progress` event lets the client resume on another node.
    assert!(
        rest.contains(r#"{"type":"progress","cursor":"c1c1c1c1-10"}"#),
        "{rest:?}"
    );
    assert!(rest.ends_with("0\r\n\r\n"), "{rest:?}");
    within(server.ended()).await;
}

#[tokio::test]
async fn a_stream_keeps_its_connection_when_others_need_one() {
    let server = Server::with_slots(Answer::Grant, 2).await;
    let mut stream = watch(&server, "/v1/events").await;
    for _ in 0..4 {
        assert_eq!(server.get("/v1/locks/k").await.status, 200);
    }
    happens(&server.fake, 10, "k", LockChange::Granted(4, None));
    read_until(&mut stream, "granted").await;
}

#[tokio::test]
async fn the_client_of_a_quiet_lock_gets_a_newer_cursor_while_others_fill_the_log() {
    let server = Server::start(Answer::Grant).await;
    let mut stream = watch(&server, "/v1/events?key=mine").await;
    let waiting = server.get("/v1/events?key=mine&wait=60000&after=c1c1c1c1-9");
    let others = async {
        for index in 10..40_000 {
            happens(&server.fake, index, "other", LockChange::Released(index));
        }
    };
    let (reply, ()) = tokio::join!(waiting, others);
    assert_eq!(
        reply.json(),
        json!({ "events": [], "cursor": "c1c1c1c1-39999", "clusterMs": 0 })
    );
    read_until(&mut stream, "c1c1c1c1-39999").await;
}

#[tokio::test]
async fn events_of_other_types_do_not_postpone_a_newer_cursor() {
    let server = Server::start(Answer::Grant).await;
    let mut stream = watch(&server, "/v1/events?types=expired").await;
    let waiting = server.get("/v1/events?types=expired&wait=60000&after=c1c1c1c1-9");
    let others = async {
        for index in 10..21_000 {
            happens(&server.fake, index, "k", LockChange::Released(index));
            if index > 20_000 {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
    };
    let both = async { tokio::join!(waiting, read_until(&mut stream, "progress")) };
    tokio::select! {
        () = others => panic!("no newer cursor while events kept coming"),
        (reply, _) = both => assert_eq!(reply.json()["events"], json!([])),
    }
}

#[tokio::test]
async fn a_node_without_a_leader_closes_its_streams() {
    let server = Server::start(Answer::Grant).await;
    let mut stream = watch(&server, "/v1/events").await;
    server.fake.answer(Answer::Error(NodeError::Unknown));
    let reply = server.get("/v1/events?wait=60000").await;
    assert_eq!(reply.error(), (503, "not_ready"));
    read_until(&mut stream, "0\r\n\r\n").await;
}

#[tokio::test]
async fn a_client_that_reads_too_slowly_learns_that_it_missed_events() {
    let server = Server::start(Answer::Grant).await;
    let mut stream = watch(&server, "/v1/events").await;
    // More events than the node buffers, before the stream can read any.
    for index in 10..70_000 {
        happens(&server.fake, index, "k", LockChange::Released(index));
    }
    let text = read_until(&mut stream, "0\r\n\r\n").await;
    assert!(text.contains(r#"{"type":"lagged"}"#), "{text}");
}

#[tokio::test]
async fn a_client_that_stops_reading_resumes_without_a_gap() {
    use tokio::io::{AsyncBufReadExt as _, BufReader};

    let server = Server::start(Answer::Grant).await;
    let stream = watch(&server, "/v1/events").await;
    // 12 MB: more than the socket buffer, but less than the node's event buffer.
    let (key, mut tokens) = ("k".repeat(500), 10..20_000);
    for index in tokens.clone() {
        happens(&server.fake, index, &key, LockChange::Released(index));
        if index % 100 == 0 {
            tokio::task::yield_now().await;
        }
    }
    let mut lines = BufReader::new(stream).lines();
    while !tokens.is_empty() {
        let line = within(lines.next_line()).await.unwrap().unwrap();
        if line.starts_with(r#"{"type":"released""#) {
            let event: serde_json::Value = serde_json::from_str(&line).unwrap();
            assert_eq!(event["fencingToken"].as_u64(), tokens.next());
        }
    }
}

#[tokio::test]
async fn every_change_that_can_unblock_a_client_is_sent_by_default() {
    let server = Server::start(Answer::Grant).await;
    let changes = [
        LockChange::DelayEnded(4),
        LockChange::Downgraded(5),
        LockChange::LimitChanged(8),
        LockChange::ForceReleased(5),
        LockChange::SessionEnded(SessionEnd::ForceClosed),
    ];
    for (index, change) in (10..).zip(changes) {
        happens(&server.fake, index, "k", change);
    }
    let mut events = Vec::new();
    for types in ["", "&types=limit_changed,session_ended"] {
        let path = format!("/v1/events?after=c1c1c1c1-9&wait=0{types}");
        let mut page = server.get(&path).await.json();
        events.append(page["events"].as_array_mut().unwrap());
    }
    for event in &mut events {
        let fields = event.as_object_mut().unwrap();
        fields.retain(|name, _| !["cursor", "key", "clusterMs"].contains(&name.as_str()));
    }
    assert_eq!(
        events,
        [
            json!({ "type": "delay_ended", "fencingToken": 4 }),
            json!({ "type": "downgraded", "fencingToken": 5 }),
            json!({ "type": "limit_changed", "limit": 8 }),
            json!({ "type": "force_released", "fencingToken": 5, "heldMs": 900 }),
            json!({ "type": "limit_changed", "limit": 8 }),
            json!({ "type": "session_ended", "reason": "force_closed" }),
        ]
    );
}

#[tokio::test]
async fn an_unread_long_poll_counts_as_a_subscriber() {
    let server = Server::start(Answer::Apply).await;
    let app = App::new(server.fake.clone(), Limits::default(), Access::default());
    let poll = async || {
        let request = http::Request::get("/v1/events?wait=0")
            .header("host", "t")
            .header("authorization", format!("Bearer {API_KEY}"));
        let request = request.body(axum::body::Body::empty()).unwrap();
        app.call(request, [127, 0, 0, 1].into()).await
    };
    let mut unread = Vec::new();
    for _ in 0..256 {
        unread.push(poll().await);
    }
    assert_eq!(poll().await.status(), 429);
    unread.pop();
    assert_eq!(poll().await.status(), 200);
}
