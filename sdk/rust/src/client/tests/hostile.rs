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

#[tokio::test]
async fn no_error_repeats_a_chosen_key() {
    for step in [
        Step::Answer(400, r#"Bearer chosen/by"an-operator"#),
        Step::Answer(400, r#"{"message":"\u0063hosen\/by\"an-operator"}"#),
        Step::Answer(200, "\"chosen/by\\\"an-operator\"\n"),
        Step::Redirect(r#"/login?chosen/by"an-operator"#),
    ] {
        let node = Node::new(vec![step]).await;
        let client = Client::new([&node.url], r#"chosen/by"an-operator"#).unwrap();
        let error = client.watch(Watch::default()).next().await.unwrap_err();
        assert!(error.to_string().contains("[redacted]"), "{error}");
        assert!(!format!("{error:?}").contains("operator"), "{error:?}");
    }
}
