//! Requests and responses for shared locks, semaphores and multi-key locks.

use evermind_lock::outcome::Refusal;
use serde_json::json;

use crate::support::fake::Answer;
use crate::support::fixtures::{ACME, TESTS};
use crate::support::server::{Server, refuse};

#[tokio::test]
async fn a_request_selects_a_lock_mode() {
    let server = Server::start(Answer::Grant).await;
    let mut config = Vec::new();
    for terms in [
        r#""mode":"exclusive","lease":1000,"maxHold":2000,"lockDelay":3000"#,
        r#""mode":"shared""#,
        r#""limit":10"#,
        r#""limit":10,"permits":3"#,
    ] {
        let body = format!(r#"{{"key":"k","uuid":"u",{terms}}}"#);
        let reply = server.post("/lock/acquire", &body).await.json();
        let own = ["mode", "permits", "limit", "maxHold", "lockDelay"];
        config.push(own.map(|name| reply["config"].get(name).cloned()));
        let has_mode = terms.contains("mode");
        assert_eq!(reply.get("fenceFrom").is_some(), has_mode, "{reply}");
    }
    let number = |number: u64| Some(json!(number));
    assert_eq!(
        config,
        [
            [None, None, None, number(2000), number(3000)],
            [Some(json!("shared")), None, None, None, None],
            [None, number(1), number(10), None, None],
            [None, number(3), number(10), None, None],
        ]
    );
    let shares = server.fake.commands();
    assert!(shares[0].contains("lease_ms: 1000,"), "{shares:?}");
    for (seen, share) in shares.iter().zip([
        "Exclusive, max_hold_ms: Some(2000), lock_delay_ms: 3000",
        "Shared",
        "Permits { permits: 1, limit: 10 }",
        "Permits { permits: 3, limit: 10 }",
    ]) {
        assert!(seen.contains(&format!("mode: {share}")), "{seen}");
    }
}

#[tokio::test]
async fn terms_that_contradict_each_other_are_refused() {
    let server = Server::start(Answer::Grant).await;
    for wrong in [
        r#""mode":"read""#,
        r#""mode":"shared","limit":3"#,
        r#""mode":"shared","permits":3"#,
        r#""permits":3"#,
        r#""permits":1"#,
        r#""permits":4,"limit":3"#,
        r#""limit":0"#,
        r#""limit":1000001"#,
        r#""lease":1000,"maxHold":999"#,
        r#""maxHold":0"#,
        r#""lockDelay":60001"#,
        r#""lockDelay":1,"mode":"shared""#,
        r#""lockDelay":1,"limit":3"#,
    ] {
        let body = format!(r#"{{"key":"k",{wrong}}}"#);
        let reply = server.post("/lock/acquire", &body).await;
        assert_eq!(reply.error(), (400, "invalid_request"), "{wrong}");
    }
}

#[tokio::test]
async fn the_default_lease_is_at_most_the_maximum_hold() {
    let server = Server::start(Answer::Apply).await;
    let body = r#"{"key":"k","maxHold":3000}"#;
    let reply = server.post("/lock/acquire", body).await;
    assert_eq!(reply.json()["config"]["lease"], 3_000);
}

#[tokio::test]
async fn refusals_of_shared_locks_have_their_codes() {
    for (refusal, code) in [
        (Refusal::KindMismatch, "kind_mismatch"),
        (
            Refusal::LimitMismatch {
                limit: 3,
                attempts: 0,
            },
            "limit_mismatch",
        ),
        (Refusal::UuidInUse, "uuid_in_use"),
        (Refusal::WouldDeadlock, "would_deadlock"),
    ] {
        let server = Server::start(refuse(refusal)).await;
        let reply = server.post("/lock/acquire", r#"{"key":"k"}"#).await;
        assert_eq!(reply.error(), (409, code));
    }
}

#[tokio::test]
async fn a_semaphore_shows_its_holders() {
    let server = Server::start(Answer::Apply).await;
    let acquire = json!({
        "key": "semaphore", "limit": 5, "permits": 2, "lease": 5000, "fifo": true,
        "owner": "ann@desk:12", "metadata": { "job": 7 },
    });
    server.post("/lock/acquire", acquire.to_string()).await;
    let reply = server.get("/v1/locks/semaphore").await;
    let holder = json!({
        "fencingToken": 2, "expiresIn": 5000, "permits": 2, "owner": "ann@desk:12", "metadata": { "job": 7 },
        "heldFor": 0, "apiKey": "key_1",
    });
    assert_eq!(
        reply.json(),
        json!({
            "key": "semaphore", "fencingToken": 2, "expiresIn": 5000, "waiting": 0, "fifo": true, "owner": "ann@desk:12",
            "metadata": { "job": 7 }, "permits": 2, "limit": 5, "holders": [holder], "holderCount": 1,
            "heldFor": 0, "apiKey": "key_1",
        })
    );
}

#[tokio::test]
async fn several_locks_are_one_request() {
    let server = Server::start(Answer::Grant).await;
    let body = r#"{"keys":["b","a"],"uuid":"u"}"#;
    let reply = server.post("/lock/acquire", body).await.json();
    assert_eq!(reply["config"]["keys"], json!(["a", "b"]), "{reply}");
    assert_eq!(reply["config"]["key"], "a");
    for (path, more) in [("extend", r#","extendBy":5"#), ("release", "")] {
        let body = format!(r#"{{"keys":["b","a"],"uuid":"u"{more}}}"#);
        server.post(&format!("/lock/{path}"), &body).await;
    }
    let seen = server.fake.commands();
    assert_eq!(seen.len(), 3);
    for command in seen {
        assert!(
            command.contains(r#"KeySet([Key("a"), Key("b")])"#),
            "{command}"
        );
    }
}

#[tokio::test]
async fn a_request_for_several_locks_is_for_different_ones_and_exclusive() {
    let server = Server::start(Answer::Grant).await;
    for (wrong, why) in [
        (r#""keys":[]"#, "2 to 64"),
        (r#""keys":["a"]"#, "2 to 64"),
        (r#""keys":["a","a"]"#, "different"),
        (r#""keys":["a",""]"#, "1 to 512"),
        (r#""keys":"a""#, "2 to 64"),
        (r#""keys":["a","b"],"key":"c""#, "one of them"),
        (r#""keys":["a","b"],"mode":"shared""#, "omit `mode`"),
        (r#""keys":["a","b"],"limit":2"#, "omit `mode`"),
        (r#""keys":["a","b"],"lockDelay":1"#, "omit `mode`"),
        (
            r#""keys":["a","b"],"retryAttempts":61,"retryDelay":1000"#,
            "60000 ms",
        ),
    ] {
        let reply = server.post("/lock/acquire", &format!("{{{wrong}}}")).await;
        assert_eq!(reply.status, 400, "{wrong}");
        let detail = reply.json()["detail"].to_string();
        assert!(detail.contains(why), "{wrong}: {detail}");
    }
    assert!(server.fake.commands().is_empty());
}

#[tokio::test]
async fn extend_and_release_repeat_their_keys() {
    let server = Server::start(Answer::Grant).await;
    for (path, more) in [("/lock/extend", r#","extendBy":1"#), ("/lock/release", "")] {
        let reply = server
            .post(path, &format!(r#"{{"keys":["b","a"],"uuid":"u"{more}}}"#))
            .await;
        assert_eq!(reply.json()["keys"], json!(["a", "b"]));
    }
}

#[tokio::test]
async fn a_reader_renews_its_lease_and_sees_the_waiting_writer() {
    let server = Server::start(Answer::Apply).await;
    let acquire = r#"{"key":"db","uuid":"u","mode":"shared","lease":1000}"#;
    let token = server.post("/lock/acquire", acquire).await.json()["fencingToken"].clone();
    server.fake.queue(TESTS, "tests", &["db"]);
    let renewal = json!({"key": "db", "uuid": "u", "atLeast": 500_000, "fencingToken": token});
    let renewed = server
        .post("/lock/extend", renewal.to_string())
        .await
        .json();
    assert!(
        renewed["expiresIn"] == 500_000 && renewed["waiting"] == 1,
        "{renewed}"
    );
}

#[tokio::test]
async fn an_invalid_renewal_names_its_field() {
    let server = Server::start(Answer::Apply).await;
    server
        .post(
            "/lock/acquire",
            r#"{"key":"db","uuid":"u","mode":"shared"}"#,
        )
        .await;
    // The last value is too long only for a shared lock.
    for value in [
        "0",
        "-1",
        "1.5",
        r#""30s""#,
        "true",
        "31622400001",
        "86400001",
    ] {
        let body = format!(r#"{{"key":"db","uuid":"u","atLeast":{value}}}"#);
        let reply = server.post("/lock/extend", body).await;
        assert!(
            reply.status == 400 && reply.message().contains("atLeast"),
            "{reply:?}"
        );
    }
}

#[tokio::test]
async fn a_reserved_lock_names_its_waiter() {
    let server = Server::start(Answer::Apply).await;
    let ticket = server.fake.queue(TESTS, "tests", &["free", "k"]);
    for (reply, status) in [
        (
            server
                .post("/lock/acquire", r#"{"key":"free","retryAttempts":0}"#)
                .await,
            423,
        ),
        (
            server
                .post(
                    "/lock/acquire",
                    r#"{"keys":["a","free"],"retryAttempts":0}"#,
                )
                .await,
            423,
        ),
        (server.get("/v1/locks/free").await, 404),
        (
            server
                .admin("GET", "/admin/locks/tests?key=free", None)
                .await,
            404,
        ),
    ] {
        assert_eq!(reply.status, status);
        assert_eq!(
            reply.json()["reserved"],
            json!({ "ticket": ticket, "owner": "bob" })
        );
        assert!(reply.message().contains("reserved"), "{reply:?}");
    }
    assert_eq!(server.get("/v1/locks/a").await.json().get("reserved"), None);
}

#[tokio::test]
async fn a_refusal_names_the_owner_of_any_key_of_a_multi_key_lock() {
    let server = Server::start(Answer::Apply).await;
    server
        .post("/lock/acquire", r#"{"keys":["a","b"],"owner":"ann"}"#)
        .await;
    let refused = server
        .post("/lock/acquire", r#"{"key":"b","retryAttempts":0}"#)
        .await;
    assert_eq!(refused.json()["holder"]["owner"], "ann");
}

#[tokio::test]
async fn reads_omit_the_keys_outside_the_prefix() {
    let server = Server::start(Answer::Apply).await;
    let (acme, ci) = (
        server.acme_key(None).await,
        server.acme_key(Some("ci")).await,
    );
    let keys = ["ci", "prod"];
    let body = json!({ "keys": keys }).to_string();
    server
        .call("POST", "/lock/acquire", &acme, Some(&body))
        .await;
    server.fake.queue(ACME, "acme", &keys);
    for (path, pointer) in [
        ("/v1/locks/ci", "/keys"),
        ("/v1/locks?key=ci", "/keys"),
        ("/v1/locks?prefix=ci", "/locks/0/keys"),
        ("/v1/waiters?key=ci", "/waiters/0/keys"),
    ] {
        for (api_key, shown) in [(&acme, &keys[..]), (&ci, &keys[..1])] {
            let reply = server.call("GET", path, api_key, None).await.json();
            assert_eq!(reply.pointer(pointer), Some(&json!(shown)), "{path}");
        }
    }
}

#[tokio::test]
async fn a_busy_semaphore_is_described_by_its_permits() {
    let server = Server::start(Answer::Apply).await;
    let body = r#"{"key":"s","limit":3,"permits":2,"wait":0}"#;
    server.post("/lock/acquire", body).await;
    let message = server.post("/lock/acquire", body).await.message();
    assert!(
        message.starts_with("the semaphore has too few of its 3 permits"),
        "{message}"
    );
}
