//! `/v1/sessions`, and acquires that belong to a session.

use evermind_lock::outcome::Refusal;

use crate::support::fake::Answer;
use crate::support::script::API_KEY;
use crate::support::server::{Server, refuse};

const OPEN: &str = r#"{"ttl":5000,"owner":"ann"}"#;

#[tokio::test]
async fn a_session_is_opened_kept_and_closed_under_one_id() {
    let server = Server::start(Answer::Grant).await;
    let opened = server.post("/v1/sessions", OPEN).await;
    assert_eq!(opened.status, 200, "{opened:?}");
    let body = opened.json();
    let id = body["id"].as_str().unwrap();
    assert_eq!(body["expiresIn"], 5000);

    let named = format!(r#"{{"session":"{id}"}}"#);
    let kept = server.post("/v1/sessions/keepalive", &named).await;
    assert_eq!((kept.status, kept.json()), (200, body.clone()));
    let closed = server.post("/v1/sessions/close", &named).await;
    assert_eq!((closed.status, closed.body.as_str()), (204, ""));
    let path = format!("/v1/sessions/{id}");
    let kept = server
        .call("POST", &format!("{path}/keepalive"), API_KEY, None)
        .await;
    assert_eq!((kept.status, kept.json()), (200, body.clone()));
    let closed = server.call("DELETE", &path, API_KEY, None).await;
    assert_eq!((closed.status, closed.body.as_str()), (204, ""));
    let steps = server.fake.commands();
    assert!(steps[0].contains("ttl_ms: 5000") && steps[0].contains("ann"));
    assert_eq!(steps[1..], ["session KeepAlive", "session Close"].repeat(2));

    let lock = format!(r#"{{"key":"k","session":"{id}"}}"#);
    let granted = server.post("/lock/acquire", &lock).await;
    assert_eq!(granted.status, 200, "{granted:?}");
    // The id is a secret, and the lock has the session's lease.
    let config = &granted.json()["config"];
    assert_eq!((config.get("session"), config.get("lease")), (None, None));
}

#[tokio::test]
async fn two_sessions_have_two_ids() {
    let server = Server::start(Answer::Grant).await;
    let open = async || {
        let opened = server.post("/v1/sessions", OPEN);
        opened.await.json()["id"].clone()
    };
    assert_ne!(open().await, open().await);
}

#[tokio::test]
async fn invalid_requests_about_sessions_are_refused() {
    let server = Server::start(Answer::Grant).await;
    let id = "evs_000102030405060708090a0b0c0d0e0f";
    let with_lease = format!(r#"{{"key":"k","session":"{id}","lease":1000}}"#);
    for (path, body) in [
        ("/v1/sessions", "{}"),
        ("/v1/sessions", r#"{"ttl":999}"#),
        ("/v1/sessions/close", "{}"),
        ("/lock/acquire", r#"{"key":"k","session":"7"}"#),
        ("/lock/acquire", with_lease.as_str()),
    ] {
        let reply = server.post(path, body).await;
        assert_eq!(reply.error(), (400, "invalid_request"), "{path} {body}");
    }
    let (hard, soft) = (r#"{"session":"7"}"#, r#"{"session":"7","softFail":true}"#);
    for (method, path, body, status) in [
        ("POST", "/v1/sessions/keepalive", Some(hard), 404),
        ("POST", "/v1/sessions/close", Some(soft), 200),
        ("DELETE", "/v1/sessions/7", None, 404),
        ("POST", "/v1/sessions/evs_00/keepalive", None, 404),
    ] {
        let reply = server.call(method, path, API_KEY, body).await;
        assert_eq!(reply.error(), (status, "session_not_found"), "{path}");
    }
    let reply = server.call("POST", "/v1/sessions", "evk_wrong", Some(OPEN));
    assert_eq!(reply.await.status, 401);
}

#[tokio::test]
async fn refusals_of_sessions_have_their_codes() {
    let over = Refusal::SessionNotFound { attempts: 0 };
    let server = Server::start(refuse(over)).await;
    let path = "/v1/sessions/evs_000102030405060708090a0b0c0d0e0f/keepalive";
    let reply = server.call("POST", path, API_KEY, None).await;
    assert_eq!(reply.error(), (404, "session_not_found"));

    server.fake.answer(refuse(Refusal::SessionLock));
    let extension = r#"{"key":"k","uuid":"u","extendBy":1}"#;
    let reply = server.post("/lock/extend", extension).await;
    assert_eq!(reply.error(), (409, "session_lock"));
}
