//! Lock administration with the key in the query, which proxies do not rewrite.

use std::num::NonZeroU32;

use evermind_api::Limits;

use crate::support::fake::Answer;
use crate::support::fixtures::ACME;
use crate::support::script::API_KEY;
use crate::support::server::{ADMIN_TOKEN, Reply, Server};

/// Returns two reads and three changes of a lock.
fn requests(bearer: &str, key: &str) -> [(&'static str, String); 5] {
    let (locks, waiters) = match bearer {
        ADMIN_TOKEN => ("/admin/locks/acme", "/admin/waiters/acme"),
        _ => ("/v1/locks", "/v1/waiters"),
    };
    [
        ("GET", format!("{locks}?")),
        ("GET", format!("{waiters}?limit=1")),
        ("DELETE", format!("{locks}?fencingToken=42&reason=hung")),
        ("DELETE", format!("{waiters}/8?")),
        ("PATCH", format!("{locks}?")),
    ]
    .map(|(method, path)| (method, format!("{path}&key={key}")))
}

async fn send(server: &Server, bearer: &str, method: &str, path: &str) -> Reply {
    let body = (method == "PATCH").then_some(r#"{"limit":3}"#);
    server.call(method, path, bearer, body).await
}

#[tokio::test]
async fn keys_that_a_proxy_would_rewrite_in_a_path_reach_their_lock() {
    for (encoded, key) in [
        ("a%2F%2Fb", "a//b"),
        ("..", ".."),
        ("x%2F..%2Fb", "x/../b"),
        ("%252F", "%2F"),
        ("a%2Bb%20%26key%3Dc", "a+b &key=c"),
    ] {
        // A server for each key, to stay below the rate limit for forced changes.
        let server = Server::start(Answer::Apply).await;
        let forcer = server.acme_key(None).await;
        server.fake.answer(Answer::Grant);
        for holder in ["holder", "waiter"] {
            server.fake.claim(ACME, key, holder);
        }
        for bearer in [forcer.as_str(), ADMIN_TOKEN] {
            for (method, path) in requests(bearer, encoded) {
                let before = server.fake.audited().len();
                let reply = send(&server, bearer, method, &path).await;
                assert!(reply.status < 300, "{method} {path}: {reply:?}");
                let events = server.fake.audited().split_off(before);
                let details = events.iter().map(|event| event.entry.details.as_str());
                let details: String = details.collect();
                let is_named = details.contains(&format!("lock={key:?}"));
                assert_eq!(is_named, method != "GET", "{path}: {details}");
            }
        }
    }
}

#[tokio::test]
async fn a_session_id_in_a_path_is_refused_and_not_echoed() {
    let server = Server::start(Answer::Grant).await;
    let id = "evs_000102030405060708090a0b0c0d0e0f";
    let reply = send(&server, API_KEY, "DELETE", &format!("/v1/sessions/{id}")).await;
    assert_eq!(reply.status, 400);
    assert!(reply.message().contains("/v1/sessions/close"), "{reply:?}");
    assert!(!reply.body.contains(id), "{reply:?}");
    assert_eq!(server.fake.commands(), [""; 0]);
}

#[tokio::test]
async fn a_plus_sign_in_a_query_is_a_space() {
    let server = Server::start(Answer::Grant).await;
    let changed = send(&server, ADMIN_TOKEN, "PATCH", "/admin/locks/acme?key=a+b").await;
    assert_eq!(changed.json()["key"], "a b");
}

#[tokio::test]
async fn exactly_one_valid_key_is_required() {
    let server = Server::start(Answer::Grant).await;
    for bearer in [API_KEY, ADMIN_TOKEN] {
        // Without a key, the first request lists the locks.
        for (method, in_query) in &requests(bearer, "k")[1..] {
            for path in [
                format!("{in_query}&key=k"),
                in_query.replace("&key=k", ""),
                in_query.replace("&key=k", "&key="),
                in_query.replace("&key=k", "&key=%zz"),
            ] {
                let reply = send(&server, bearer, method, &path).await;
                assert_eq!(reply.error(), (400, "invalid_request"), "{method} {path}");
            }
        }
    }
    assert_eq!(server.fake.commands(), [""; 0]);
}

#[tokio::test]
async fn credentials_prefixes_and_permissions_are_checked() {
    let server = Server::start(Answer::Apply).await;
    let ci = server.acme_key(Some("ci/")).await;
    server.fake.answer(Answer::Grant);
    server.fake.claim(ACME, "ci/job", "holder");
    for (routes_of, bearer, key, skipped, code) in [
        (API_KEY, ci.as_str(), "ci%2Fjob", 0, ""),
        (API_KEY, ci.as_str(), "prod", 0, "forbidden"),
        // This key may read, but not force.
        (API_KEY, "acme", "k", 2, "forbidden"),
        (ADMIN_TOKEN, ci.as_str(), "ci%2Fjob", 0, "unauthorized"),
    ] {
        for (method, path) in &requests(routes_of, key)[skipped..] {
            let reply = send(&server, bearer, method, path).await;
            assert_eq!(reply.code, code, "{method} {path}");
            let is_outside = reply.body.contains(r#""outsidePrefix":true"#);
            assert_eq!(is_outside, key == "prod", "{method} {path}");
        }
    }
}

#[tokio::test]
async fn the_rate_limits_apply() {
    let of_changes = Limits {
        address_requests_per_second: NonZeroU32::MIN,
        ..Limits::default()
    };
    let cases = [
        (of_changes, 0, 2, "forced changes"),
        (Limits::default(), 1, 0, "excluding"),
    ];
    for (limits, per_second, skipped, subject) in cases {
        let server = Server::with(Answer::Apply, limits).await;
        let server = server.with_rate_limit(per_second);
        let forcer = server.acme_key(None).await;
        server.fake.answer(Answer::Grant);
        for (method, path) in &requests(&forcer, "k")[skipped..] {
            // The limit is one request per second, which a slow machine may not reach at once.
            let mut is_limited = false;
            for _ in 0..50 {
                let reply = send(&server, &forcer, method, path).await;
                is_limited = reply.status == 429 && reply.message().contains(subject);
                if is_limited {
                    break;
                }
            }
            assert!(is_limited, "{method} {path}");
        }
    }
}
