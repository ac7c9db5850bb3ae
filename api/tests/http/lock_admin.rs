//! Owner labels, waiter lists, forced releases, evictions and semaphore limits.

use evermind_lock::names::Holder;
use evermind_lock::outcome::{CurrentGrant, Granted, HeldReason, Outcome, Refusal};
use serde_json::json;

use crate::support::fake::Answer;
use crate::support::fixtures::{ACME, TESTS};
use crate::support::script::{API_KEY, LICENCE_KEY};
use crate::support::server::{Server, refuse};

#[tokio::test]
async fn a_refused_client_learns_who_holds_the_lock() {
    let refusal = Refusal::LockHeld {
        reason: HeldReason::NoWait,
        attempts: 1,
        current: Some(CurrentGrant {
            fencing_token: 1,
            expires_in_ms: 900,
            waiting: 2,
        }),
    };
    let server = Server::start(refuse(refusal)).await;
    let reply = server.post("/lock/acquire", r#"{"key":"k"}"#).await;
    let holder = json!({
        "expiresIn": 900, "fencingToken": 1, "waiting": 2, "owner": "ann@desk:12", "metadata": { "job": 7 },
    });
    assert_eq!((reply.status, &reply.json()["holder"]), (423, &holder));
}

#[tokio::test]
async fn an_acquire_can_have_an_owner_and_metadata() {
    let server = Server::start(Answer::Grant).await;
    let body = r#"{"key":"k","owner":"ann","metadata":{ "b" : [1, 2], "a" : "x y" }}"#;
    let reply = server.post("/lock/acquire", body).await;
    assert_eq!(reply.json()["config"]["owner"], "ann");
    assert_eq!(reply.json()["config"].get("metadata"), None);
    let said = r#"Description { owner: Some(Owner("ann")), metadata: Some(Metadata("{\"a\":\"x y\",\"b\":[1,2]}")) }"#;
    let commands = server.fake.commands();
    assert!(commands[0].contains(said), "{commands:?}");
    let long = "x".repeat(1_024);
    for wrong in [
        r#""owner":"""#.to_owned(),
        r#""owner":"a\nb""#.to_owned(),
        r#""owner":7"#.to_owned(),
        r#""metadata":[1]"#.to_owned(),
        r#""metadata":"x""#.to_owned(),
        format!(r#""metadata":{{"a":"{long}"}}"#),
    ] {
        let reply = server
            .post("/lock/acquire", &format!(r#"{{"key":"k",{wrong}}}"#))
            .await;
        assert_eq!(reply.error(), (400, "invalid_request"), "{wrong}");
    }
}

#[tokio::test]
async fn the_operator_reads_and_releases_the_locks_of_every_tenant() {
    let server = Server::start(Answer::Grant).await;
    for holder in ["holder", "first", "second"] {
        server.fake.claim(ACME, "a/b", holder);
    }
    server.fake.advance(1_500);
    let lock = "/admin/locks/acme?key=a%2Fb";
    assert_eq!(server.admin("GET", lock, None).await.json()["key"], "a/b");
    let waiters = server
        .admin("GET", "/admin/waiters/acme?key=a%2Fb&limit=1", None)
        .await;
    assert_eq!(
        waiters.body,
        r#"{"waiters":[{"ticket":1,"waited":1500,"fifo":true,"connected":true,"owner":"ann@desk:12","metadata":{"job":7}}],"cursor":"1"}"#
    );
    let released = server
        .admin(
            "DELETE",
            &format!("{lock}&fencingToken=42&reason=it+hangs"),
            None,
        )
        .await;
    assert_eq!(
        released.body,
        r#"{"released":true,"fencingToken":42,"owner":"bob","closedFor":7000}"#
    );
    let evicted = server
        .admin("DELETE", "/admin/waiters/acme/8?key=a%2Fb", None)
        .await;
    assert_eq!(evicted.status, 204);
    assert_eq!(
        server.fake.commands(),
        ["force acme 42 by None: it hangs", "evict 8 of a/b"]
    );
    let audited = server.fake.audited();
    let details: Vec<_> = audited
        .iter()
        .map(|event| event.entry.details.as_str())
        .collect();
    assert_eq!(
        details,
        [
            r#"tenant=acme lock="a/b" token=42 reason="it hangs""#,
            r#"tenant=acme lock="a/b" ticket=8"#
        ]
    );
    for path in [
        "/admin/locks/acme?key=k",
        "/admin/locks/acme?key=k&fencingToken=x",
        "/admin/locks/a%20b?key=k",
    ] {
        assert_eq!(
            server.admin("DELETE", path, None).await.status,
            400,
            "{path}"
        );
    }
}

#[tokio::test]
async fn an_api_key_needs_a_permission_to_force_a_release() {
    let server = Server::start(Answer::Apply).await;
    let body = json!({ "licenceKey": LICENCE_KEY });
    let created = server.post("/api-key", body.to_string()).await.json();
    let key = created["apiKey"].as_str().unwrap();
    assert_eq!(
        server
            .call("GET", "/v1/waiters?key=k", key, None)
            .await
            .status,
        200
    );
    let before = server.fake.commands();
    for path in ["/v1/locks?key=k&fencingToken=42", "/v1/waiters/8?key=k"] {
        let reply = server.call("DELETE", path, key, None).await;
        assert_eq!(reply.error(), (403, "forbidden"), "{path}");
    }
    assert_eq!(server.fake.commands(), before);
}

#[tokio::test]
async fn a_semaphore_limit_can_be_changed() {
    let server = Server::start(Answer::Grant).await;
    let pool = "/admin/locks/acme?key=pool";
    let changed = server.admin("PATCH", pool, Some(r#"{"limit":3}"#)).await;
    assert_eq!(
        (changed.status, changed.body.as_str()),
        (200, r#"{"key":"pool","limit":3,"permitsInUse":5}"#)
    );
    for wrong in [
        "{}",
        r#"{"limit":0}"#,
        r#"{"limit":1000001}"#,
        r#"{"limit":null}"#,
    ] {
        let refused = server.admin("PATCH", pool, Some(wrong)).await;
        assert_eq!(refused.status, 400, "{wrong}");
    }
    let forbidden = server
        .call(
            "PATCH",
            "/v1/locks?key=pool",
            API_KEY,
            Some(r#"{"limit":3}"#),
        )
        .await;
    assert_eq!(forbidden.status, 403);
    assert_eq!(server.fake.commands(), ["limit 3 of pool"]);
    let audited = server.fake.audited();
    let (entry, details) = (&audited[0].entry, r#"tenant=acme lock="pool" limit=3"#);
    assert_eq!(
        (entry.action.as_str(), entry.details.as_str()),
        ("set-limit", details)
    );
}

#[tokio::test]
async fn the_response_has_the_pinned_limit() {
    let server = Server::start(Answer::Apply).await;
    let limit = Some(r#"{"limit":8}"#);
    server
        .admin("PATCH", "/admin/locks/tests?key=pinned", limit)
        .await;
    for (key, limit) in [("pinned", 8), ("other", 3)] {
        let body = format!(r#"{{"key":"{key}","limit":3,"permits":2}}"#);
        let reply = server.post("/lock/acquire", &body).await;
        assert_eq!(reply.json()["config"]["limit"], limit, "{key}");
    }
}

#[tokio::test]
async fn the_reason_of_a_forced_release_can_be_in_the_body() {
    let server = Server::start(Answer::Grant).await;
    let path = "/admin/locks/acme?key=k&fencingToken=42";
    for (body, status) in [(r#"{"reason":"it hangs"}"#, 200), (r#"{"why":"x"}"#, 400)] {
        assert_eq!(
            server.admin("DELETE", path, Some(body)).await.status,
            status
        );
    }
    assert_eq!(server.fake.commands(), ["force acme 42 by None: it hangs"]);
}

#[tokio::test]
async fn the_operator_can_read_stale_state() {
    let server = Server::start(Answer::Grant).await;
    for path in [
        "/admin/locks/tests?",
        "/admin/locks/tests?key=k&",
        "/admin/sessions?",
    ] {
        for (query, reads) in [("consistency=stale", 0), ("", 1)] {
            let before = server.fake.linearizable_reads();
            let reply = server.admin("GET", &format!("{path}{query}"), None).await;
            assert_eq!(
                (reply.status, server.fake.linearizable_reads() - before),
                (200, reads),
                "{path}{query}"
            );
        }
    }
}

#[tokio::test]
async fn the_config_has_the_terms_of_the_first_request() {
    let server = Server::start(Answer::Apply).await;
    for (key, first, shown) in [("a", Some("ann"), Some(json!("ann"))), ("b", None, None)] {
        let body = |owner| json!({ "key": key, "uuid": "u", "owner": owner }).to_string();
        server.post("/lock/acquire", body(first)).await;
        let again = server.post("/lock/acquire", body(Some("bob"))).await.json();
        assert_eq!(again["config"].get("owner"), shown.as_ref());
    }
    // A request with `fifo` joins a wait without it, which then gets the lock.
    server.fake.queue(TESTS, "tests", &["k"]);
    server
        .post("/lock/release", r#"{"key":"k","uuid":"ann"}"#)
        .await;
    let fencing_token = server.get("/v1/locks/k").await.json()["fencingToken"]
        .as_u64()
        .unwrap();
    server
        .fake
        .answer(Answer::Outcome(Outcome::Granted(Granted {
            holder: Holder::new("queued").unwrap(),
            fencing_token,
            expires_in_ms: 5_000,
            waited_ms: 1,
            attempts: 1,
            member: None,
        })));
    let joined = server.post(
        "/lock/acquire",
        r#"{"key":"k","uuid":"queued","fifo":true}"#,
    );
    assert_eq!(joined.await.json()["config"]["fifo"], false);
}
