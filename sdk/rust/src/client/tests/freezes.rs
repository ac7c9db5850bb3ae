//! Freezes.

use evermind_protocol::{FreezeRequest, FreezeTarget};
use serde_json::json;

use super::*;

const FROZEN: &str = r#"{"id":"f","prefix":"p/","reason":"sale","frozenFor":0,"noExpiry":true}"#;
const REMOVED: &str = r#"{"remaining":[]}"#;
const UNKNOWN: &str = r#"{"code":"outcome_unknown","message":"nobody knows"}"#;

#[tokio::test]
async fn an_addition_with_an_unknown_outcome_is_repeated_with_its_id() {
    let node = Node::new(vec![Step::Answer(504, UNKNOWN), Step::Answer(200, FROZEN)]).await;
    let request = FreezeRequest::new(FreezeTarget::Key("k"), "sale");
    client(&[&node]).add_freeze(None, &request).await.unwrap();
    let seen = node.seen();
    assert_eq!(
        seen[0].body["id"].as_str().unwrap().len(),
        "frz_".len() + 12
    );
    assert_eq!(seen[0].body, seen[1].body);
}

#[tokio::test]
async fn every_key_of_a_client_with_a_prefix_is_that_prefix() {
    let steps = [FROZEN, r#"{"freezes":[]}"#, REMOVED].map(|body| Step::Answer(200, body));
    let node = Node::new(steps.into()).await;
    let (plain, all) = (client(&[&node]), FreezeTarget::All);
    let scoped = plain.clone().with_prefix("p/");
    let request = FreezeRequest {
        id: Some("f".to_owned()),
        ..FreezeRequest::new(all, "sale")
    };
    let added = scoped.add_freeze(None, &request).await.unwrap();
    assert_eq!(added.value.target(), all);
    scoped.freezes(None, all).await.unwrap();
    plain.remove_freeze(Some("acme"), "f").await.unwrap();
    let seen = node.seen();
    assert_eq!(
        seen[0].body,
        json!({ "id": "f", "prefix": "p/", "reason": "sale" })
    );
    assert_eq!(seen[1].line, "GET /v1/freezes?prefix=p%2F HTTP/1.1");
    assert_eq!(seen[2].line, "DELETE /admin/freezes/acme/f HTTP/1.1");
}
