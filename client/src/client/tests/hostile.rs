//! Responses that no node sends.

use super::*;

#[tokio::test]
async fn an_event_is_bounded_before_it_is_parsed() {
    let endless = "x".repeat(100_000).leak();
    let reserved =
        "{\"type\":\"held\",\"metadata\":{\"a\":{\"$serde_json::private::RawValue\":\"1\"}}}\n";
    for (body, why) in [(&*endless, "more than"), (reserved, "a JSON key")] {
        let node = Node::new(vec![Step::Answer(200, body)]).await;
        let client = client(&[&node]);
        let error = client.watch(Watch::default()).next().await.unwrap_err();
        assert!(error.to_string().contains(why), "{error}");
    }
}
