//! Invalid settings.

use super::*;

#[tokio::test]
async fn a_half_written_api_key_is_ignored() {
    let node = Node::computing(async |_| (401, r#"{"code":"unauthorized"}"#.to_owned())).await;
    let [old, new] = ["a", "b"].map(|letter| format!("evk_{}", letter.repeat(58)));
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, &old).unwrap();
    let client = Client::from_key_file([&node.url], &file).unwrap().patient();
    for (length, expected) in [(2, &old), (61, &old), (62, &new)] {
        std::fs::write(&file, &new[..length]).unwrap();
        client.show("k", false).await.unwrap_err();
        let last = node.seen().pop().unwrap();
        assert_eq!(last.header("authorization"), format!("Bearer {expected}"));
    }
}

#[test]
fn a_variable_with_a_secret_in_place_of_a_path_is_named_and_not_shown() {
    let secret = "a secret without a prefix";
    for names in [
        &["EVERMIND_API_KEY_FILE"][..],
        &["EVERMIND_CA_FILE", "EVERMIND_API_KEY"],
        &[
            "EVERMIND_KEY_FILE",
            "EVERMIND_CERT_FILE",
            "EVERMIND_API_KEY",
        ],
    ] {
        let client = Client::from_variables(|name| names.contains(&name).then(|| secret.into()));
        let error = client.err().unwrap().to_string();
        assert!(
            error.contains(names[0]) && !error.contains(secret),
            "{error}"
        );
    }
}

#[test]
fn an_api_key_in_place_of_its_path_is_not_shown() {
    let client = Client::from_key_file(["http://a"], format!("evk_{}", "a".repeat(58)));
    let error = client.err().unwrap().to_string();
    assert!(error.starts_with("cannot read [redacted]: "), "{error}");
}

#[tokio::test]
async fn a_timeout_of_zero_is_refused() {
    let client = Client::new(["http://127.0.0.1:1"], "k").unwrap();
    let client = client.with_timeout(Duration::ZERO);
    let event = client.watch(Watch::default()).next().await;
    assert!(matches!(event, Err(Error::Request(_))));
    let outcome = client.lock(&request()).await;
    assert!(matches!(outcome, Err(Error::Request(_))));
}
