//! Reads, health checks, and paths that do not exist.

use std::net::Ipv4Addr;
use std::time::Duration;

use axum::body::Body;
use evermind_api::{Access, App, Limits};
use evermind_raft::api::NodeError;
use http::Request;
use serde_json::json;

use crate::support::fake::{Answer, Fake};
use crate::support::fixtures::TESTS;
use crate::support::script::API_KEY;
use crate::support::server::{ADMIN_TOKEN, Server, right_headers};

#[tokio::test]
async fn one_lock() {
    let server = Server::start(Answer::Grant).await;
    for holder in ["holder", "first", "second"] {
        server.fake.claim(TESTS, "a/b к+", holder);
    }
    let reply = server.get("/v1/locks/a%2Fb%20%D0%BA+").await;
    assert_eq!(reply.status, 200);
    assert_eq!(
        reply.body,
        r#"{"key":"a/b к+","fencingToken":2,"expiresIn":5000,"heldFor":0,"apiKey":"key_1","waiting":2,"fifo":true,"owner":"ann@desk:12","metadata":{"job":7}}"#
    );
    assert_eq!(server.fake.linearizable_reads(), 1);
    let stale = server.get("/v1/locks/k?consistency=stale").await;
    assert_eq!((stale.status, server.fake.linearizable_reads()), (200, 1));

    let free = server.get("/v1/locks/free").await;
    assert_eq!(free.error(), (404, "lock_not_found"));
}

#[tokio::test]
async fn one_lock_by_query_for_every_key() {
    let server = Server::start(Answer::Grant).await;
    for (query, key) in [
        ("a%2Fb+%D0%BA%2B", "a/b к+"),
        (".", "."),
        ("..", ".."),
        ("%2E%2E", ".."),
        ("a%2F..%2Fb", "a/../b"),
    ] {
        server.fake.claim(TESTS, key, "u");
        let reply = server.get(&format!("/v1/locks?key={query}")).await;
        assert_eq!((reply.status, &reply.json()["key"]), (200, &json!(key)));
    }
    assert_eq!(server.fake.linearizable_reads(), 5);
    let stale = server.get("/v1/locks?consistency=stale&key=k").await;
    assert_eq!((stale.status, server.fake.linearizable_reads()), (200, 5));

    let free = server.get("/v1/locks?key=free").await;
    assert_eq!(free.error(), (404, "lock_not_found"));
}

#[tokio::test]
async fn unread_listings_are_limited() {
    let app = App::new(
        Fake::new(Answer::Grant),
        Limits::default(),
        Access::default(),
    );
    let list = || {
        let request = Request::get("/v1/locks")
            .header("host", "t")
            .header("authorization", format!("Bearer {API_KEY}"));
        let request = request.body(Body::empty()).unwrap();
        app.call(request, Ipv4Addr::LOCALHOST.into())
    };
    let mut unread = Vec::new();
    for _ in 0..16 {
        unread.push(list().await);
    }
    assert!(unread.iter().all(|answer| answer.status() == 200));
    let refused = list().await;
    assert_eq!(refused.status(), 429);
    assert!(refused.headers().contains_key("retry-after"));
    unread.pop();
    assert_eq!(list().await.status(), 200);
}

#[tokio::test]
async fn a_page_of_locks_leads_to_the_next() {
    let server = Server::start(Answer::Grant).await;
    for key in ["a/ a", "a/ b1", "a/ b2"] {
        server.fake.claim(TESTS, key, "u");
    }
    let page = server.get("/v1/locks?prefix=a%2F+b&limit=1").await.json();
    assert_eq!(page["locks"][0]["key"], "a/ b1");
    let cursor = page["cursor"].as_str().unwrap();
    let path = format!("/v1/locks?cursor={cursor}&consistency=stale");
    assert_eq!(server.get(&path).await.json()["locks"][0]["key"], "a/ b2");
    let state = server.fake.state.borrow();
    let limits: Vec<_> = state.listings.iter().map(|listing| listing.limit).collect();
    assert_eq!((limits, state.linearizable_reads), (vec![1, 100], 1));
}

#[tokio::test]
async fn an_invalid_parameter_is_400_and_named() {
    let server = Server::start(Answer::Grant).await;
    for (path, named) in [
        ("/v1/locks/%ff", "key"),
        ("/v1/locks/%0", "key"),
        ("/v1/locks/a%00b", "key"),
        ("/v1/locks/k?consistency=strong", "consistency"),
        ("/v1/locks/k?limit=1", "consistency"),
        ("/v1/locks?limit=0", "limit"),
        ("/v1/locks?limit=1001", "limit"),
        ("/v1/locks?limit=1.0", "limit"),
        ("/v1/locks?limit=%2B1", "limit"),
        ("/v1/locks?limit=", "limit"),
        ("/v1/locks?limit=1&limit=1", "limit"),
        ("/v1/locks?cursor=zz", "cursor"),
        ("/v1/locks?cursor=", "cursor"),
        ("/v1/locks?prefix=%ff", "prefix"),
        (
            "/v1/locks?page=2",
            "key, prefix, search, closed, waiters, cursor, limit, consistency",
        ),
        ("/v1/locks?key=", "key"),
        ("/v1/locks?key=%ff", "key"),
        ("/v1/locks?key=a%00b", "key"),
        ("/v1/locks?key=a&key=b", "key"),
        ("/v1/locks?key=a&prefix=", "prefix"),
        ("/v1/locks?cursor=61&key=a", "cursor"),
        ("/v1/locks?key=a&limit=1", "limit"),
        ("/v1/locks?key=a&consistency=strong", "consistency"),
    ] {
        let reply = server.get(path).await;
        assert_eq!(reply.error(), (400, "invalid_request"), "{path}");
        assert!(
            reply.message().contains(named),
            "{path}: {}",
            reply.message()
        );
    }
    assert_eq!(server.fake.linearizable_reads(), 0);
}

#[tokio::test]
async fn the_cluster() {
    let server = Server::start(Answer::Grant).await;
    let reply = server.get("/v1/cluster").await;
    assert_eq!(
        reply.json(),
        json!({
            "id": 1, "clusterId": "c1c1c1c1", "identity": "tests", "role": "leader", "leader": 1, "term": 3,
            "members": [{
                "id": 1, "name": "", "http": "http://127.0.0.1:1", "peer": "127.0.0.1:2", "voter": true, "wanted": "voter",
                "region": "eu", "version": "0.1.0", "maxClusterVersion": 1, "lag": null, "silenceMs": null,
                "lagMs": null, "roundTripMs": null, "state": "healthy", "stableInMs": null, "flapping": false,
            }],
            "pendingNames": [], "voterSets": [[1]],
            "ancestors": ["000000ab"], "appliedIndex": 9, "globalPrefix": "Evermind", "clusterVersion": 1, "joint": false,
            "electionTimeoutMs": 1000, "holdOffMs": 0, "dateMs": 0, "diskStalled": false, "healthy": true, "failureTolerance": 0,
            "diskSyncMs": 0, "diskFreeBytes": null, "schedulingDelayMs": 0,
            "failingTrustRules": 0,
            "backups": {"intervalMs": 0, "ageMs": null, "failing": false},
        })
    );
}

#[tokio::test]
async fn reads_need_a_key_and_health_checks_do_not() {
    let server = Server::start(Answer::Grant).await;
    for (path, status) in [
        ("/v1/locks", 401),
        ("/v1/locks/k", 401),
        ("/v1/cluster", 401),
        ("/livez", 200),
        ("/readyz", 200),
    ] {
        let reply = server.anonymous("GET", path).await;
        assert_eq!(reply.status, status, "{path}");
    }
    server.fake.answer(Answer::Error(NodeError::NoLeader {
        retry_after: Duration::ZERO,
    }));
    assert_eq!(server.anonymous("GET", "/livez").await.status, 200);
    let reply = server.anonymous("GET", "/readyz").await;
    assert_eq!(
        (reply.status, reply.header("retry-after")),
        (503, Some("1"))
    );
    assert_eq!(reply.code, "not_ready");
}

#[tokio::test]
async fn the_outcome_of_a_read_is_never_unknown() {
    let server = Server::start(Answer::Error(NodeError::Unknown)).await;
    for (path, bearer) in [
        ("/v1/locks", API_KEY),
        ("/v1/locks/k", API_KEY),
        ("/admin/licences", ADMIN_TOKEN),
        ("/admin/licences/lic_1", ADMIN_TOKEN),
        ("/admin/licences/lic_1/usage", ADMIN_TOKEN),
    ] {
        let reply = server.call("GET", path, bearer, None).await;
        assert_eq!(reply.error(), (503, "no_leader"), "{path}");
    }
}

#[tokio::test]
async fn a_key_with_a_raw_slash_does_not_look_like_a_free_lock() {
    let server = Server::start(Answer::Grant).await;
    for path in ["/v1/locks/", "/v1/locks/a/b"] {
        let reply = server.get(path).await;
        assert_eq!(reply.status, 400);
        assert!(reply.message().contains("%2F"));
    }
}

#[tokio::test]
async fn unknown_paths_and_methods_are_problems() {
    let server = Server::start(Answer::Grant).await;
    for (method, path, allow) in [
        ("GET", "/v1", None),
        ("POST", "/lock/acquire/", None),
        ("POST", "/lock//acquire", None),
        ("GET", "/lock/acquire", Some("POST")),
        ("PUT", "/lock/extend", Some("POST")),
        ("OPTIONS", "/lock/release", Some("POST")),
        ("TRACE", "/lock/acquire", Some("POST")),
        ("BREW", "/lock/acquire", Some("POST")),
        ("POST", "/v1/locks", Some("GET,HEAD,PATCH,DELETE")),
        ("DELETE", "/v1/waiters", Some("GET,HEAD")),
        ("POST", "/livez", Some("GET,HEAD")),
    ] {
        let reply = server.anonymous(method, path).await;
        let expected = allow.map_or((404, "not_found"), |_| (405, "method_not_allowed"));
        assert_eq!(reply.error(), expected, "{method} {path}");
        assert_eq!(reply.header("allow"), allow, "{method} {path}");
        assert_eq!(
            reply.header("content-type"),
            Some("application/problem+json")
        );
        assert_eq!(
            reply.json()["requestId"],
            reply.header("x-request-id").unwrap()
        );
    }
}

#[tokio::test]
async fn a_lock_that_is_released_with_a_delay_stays_closed() {
    let server = Server::start(Answer::Apply).await;
    server
        .post("/lock/acquire", r#"{"key":"cron","uuid":"u"}"#)
        .await;
    server.fake.advance(700);
    let headers = [right_headers(), vec!["idempotency-key: once".into()]].concat();
    for (after, status) in [(2_000, 200), (2_000, 200), (2_001, 422), (0, 422)] {
        let body = json!({ "key": "cron", "uuid": "u", "after": after }).to_string();
        let reply = server.post_with("/lock/release", &headers, body).await;
        assert_eq!(reply.status, status, "{after}");
    }
    server.fake.advance(500);
    assert_eq!(
        server.get("/v1/locks/cron").await.json(),
        json!({
            "key": "cron", "fencingToken": 2, "expiresIn": 1500, "heldFor": 1200, "apiKey": "key_1",
            "released": true, "waiting": 0, "fifo": false,
        })
    );
    let extended = server.post("/lock/extend", r#"{"key":"cron","uuid":"u","extendBy":1}"#);
    assert_eq!(extended.await.error(), (409, "not_owner"));
    server.fake.advance(1_501);
    assert_eq!(server.get("/v1/locks/cron").await.status, 404);
}

#[tokio::test]
async fn a_probe_finds_an_unresponsive_member() {
    for is_unresponsive in [false, true] {
        let server = Server::start(Answer::Grant).await;
        server
            .fake
            .state
            .send_modify(|state| state.are_members_unresponsive = is_unresponsive);
        let plain = server.get("/v1/cluster").await.json();
        assert!(plain["members"][0]["reachable"].is_null());
        for reply in [
            server.get("/v1/cluster?probe=true").await,
            server.admin("GET", "/admin/cluster?probe=true", None).await,
        ] {
            assert_eq!(reply.json()["members"][0]["reachable"], !is_unresponsive);
            assert_eq!(reply.json()["healthy"], !is_unresponsive);
        }
    }
}
