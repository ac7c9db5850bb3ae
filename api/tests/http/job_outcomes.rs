//! Releases with an outcome.

use serde_json::json;

use crate::support::fake::Answer;
use crate::support::script::API_KEY;
use crate::support::server::Server;

#[tokio::test]
async fn an_outcome_is_proposed_with_its_message() {
    let server = Server::start(Answer::Apply).await;
    let body = json!({"key": "k", "uuid": "ann", "outcome": "failure", "outcomeMessage": "exit 3"});
    assert_eq!(server.lock("release", API_KEY, body).await.status, 200);
    let outcome = server.fake.releases().remove(0).outcome.unwrap();
    assert!(!outcome.is_success);
    assert_eq!(outcome.message.unwrap().to_string(), "exit 3");
}

#[tokio::test]
async fn a_release_can_be_repeated_without_its_outcome() {
    let server = Server::start(Answer::Apply).await;
    for outcome in [Some("success"), None] {
        let body = json!({"key": "k", "uuid": "ann", "outcome": outcome});
        let batch = json!([{"op": "release", "body": body, "idempotencyKey": "i"}]);
        assert_eq!(
            server.post("/v1/batch", batch.to_string()).await.json()[0]["status"],
            200
        );
    }
}

#[tokio::test]
async fn an_invalid_outcome_is_named() {
    let server = Server::start(Answer::Apply).await;
    let long = "é".repeat(129);
    for (outcome, message, named) in [
        (Some("ok"), None, "outcome must"),
        (None, Some("text"), "`outcomeMessage` requires"),
        (Some("failure"), Some("a\nb"), "outcomeMessage must"),
        (Some("failure"), Some(long.as_str()), "outcomeMessage must"),
    ] {
        let body =
            json!({"key": "k", "uuid": "ann", "outcome": outcome, "outcomeMessage": message});
        let reply = server.lock("release", API_KEY, body).await;
        assert!(
            reply.status == 400 && reply.message().starts_with(named),
            "{reply:?}"
        );
    }
}

#[tokio::test]
async fn only_the_end_of_a_stage_and_a_supervised_close_take_an_outcome() {
    let server = Server::start(Answer::Apply).await;
    let stage = json!({"number": 1, "id": "x", "step": "renew", "lease": 1, "outcome": "failure"});
    let extend = json!({"key": "k", "uuid": "ann", "atLeast": 1, "stage": stage});
    let session = format!("evs_{}", "0".repeat(32));
    let close = json!({"session": session, "outcome": "failure"});
    let keep_alive = json!({"session": session, "supervised": true, "outcome": "failure"});
    for (path, body) in [
        ("/lock/extend", extend),
        ("/v1/sessions/close", close),
        ("/v1/sessions/keepalive", keep_alive),
    ] {
        let reply = server.post(path, body.to_string()).await;
        assert!(
            reply.status == 400 && reply.message().contains("requires"),
            "{reply:?}"
        );
    }
}
