//! Releases with an outcome.

use serde_json::json;

use crate::support::fake::Answer;
use crate::support::script::API_KEY;
use crate::support::server::Server;

#[tokio::test]
async fn an_outcome_is_proposed_only_from_cluster_version_3() {
    for (server, is_kept) in [
        (Server::upgraded().await, true),
        (Server::start(Answer::Apply).await, false),
    ] {
        let body =
            json!({"key": "k", "uuid": "ann", "outcome": "failure", "outcomeMessage": "exit 3"});
        assert_eq!(server.lock("release", API_KEY, body).await.status, 200);
        let outcome = server.fake.releases().remove(0).outcome;
        let outcome =
            outcome.map(|outcome| (outcome.is_success, outcome.message.unwrap().to_string()));
        assert_eq!(outcome, is_kept.then(|| (false, "exit 3".to_owned())));
    }
}

#[tokio::test]
async fn a_release_can_be_repeated_without_its_outcome() {
    let server = Server::upgraded().await;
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
    let server = Server::upgraded().await;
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
