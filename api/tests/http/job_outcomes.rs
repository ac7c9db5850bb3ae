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
