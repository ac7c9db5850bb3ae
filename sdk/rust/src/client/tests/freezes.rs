//! Freezes.

use evermind_protocol::{FreezeRequest, FreezeTarget};
use serde_json::json;

use super::*;

const FROZEN: &str = r#"{"prefix":"p/","reason":"sale","frozenFor":0,"noExpiry":true}"#;
const REMOVED: &str = r#"{"remaining":[]}"#;
const UNKNOWN: &str = r#"{"code":"outcome_unknown","message":"nobody knows"}"#;

#[tokio::test]
async fn a_change_with_an_unknown_outcome_is_not_repeated() {
    let target = FreezeTarget::Key("k");
    let unsure = Node::new(vec![Step::Answer(504, UNKNOWN), Step::Close]).await;
    let other = Node::new(vec![Step::Answer(200, FROZEN)]).await;
    let request = FreezeRequest::new(target, "sale");
    let added = client(&[&unsure, &other]).add_freeze(None, &request).await;
    assert!(matches!(added, Err(Error::MaybeCreated { .. })));
    let removed = client(&[&unsure, &other]).remove_freeze(None, target).await;
    assert!(matches!(removed, Err(Error::MaybeRemoved { .. })));
    assert!(other.seen().is_empty());
}

#[tokio::test]
async fn every_key_of_a_client_with_a_prefix_is_that_prefix() {
    let steps = [FROZEN, REMOVED, REMOVED].map(|body| Step::Answer(200, body));
    let node = Node::new(steps.into()).await;
    let (plain, all) = (client(&[&node]), FreezeTarget::All);
    let scoped = plain.clone().with_prefix("p/");
    let request = FreezeRequest::new(all, "sale");
    let added = scoped.add_freeze(None, &request).await.unwrap();
    assert_eq!(added.value.target(), all);
    scoped.remove_freeze(None, all).await.unwrap();
    plain.remove_freeze(Some("acme"), all).await.unwrap();
    let seen = node.seen();
    assert_eq!(seen[0].body, json!({ "prefix": "p/", "reason": "sale" }));
    assert_eq!(seen[1].line, "DELETE /v1/freezes?prefix=p%2F HTTP/1.1");
    assert_eq!(seen[2].line, "DELETE /admin/freezes/acme?all=true HTTP/1.1");
}
