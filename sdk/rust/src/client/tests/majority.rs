//! Calls that fail fast when no node is ready.

use super::*;

/// No process listens here.
const DOWN: &str = "http://127.0.0.1:1";
const SOON: Duration = Duration::from_secs(3);

fn impatient(urls: &[&str]) -> Client {
    Client::new(urls, "evk_test")
        .unwrap()
        .patient()
        .in_order()
        .fail_fast()
}

#[tokio::test]
async fn without_a_majority_the_nodes_are_listed_within_three_seconds() {
    let leaderless = Node::new(vec![Step::Leaderless]).await;
    let client = impatient(&[DOWN, &leaderless.url, "http://127.0.0.1:2"]);
    for creates in [false, true] {
        let start = Moment::now();
        let error = if creates {
            client.create_api_key(&key_request()).await.err()
        } else {
            client.acquire(&request()).await.err()
        };
        let text = error.expect("there is no majority").to_string();
        assert!(Moment::now().since(start) < SOON, "{creates}");
        let expected = format!(
            "no majority: only 1 of 3 nodes answered ({}); ",
            leaderless.url
        );
        assert!(text.starts_with(&expected), "{text}");
        assert!(
            text.contains(&format!("{DOWN} (Connection refused)")),
            "{text}"
        );
    }
}

#[tokio::test]
async fn if_no_node_answers_the_message_claims_nothing_about_a_majority() {
    let error = impatient(&[DOWN]).release("k", "u").await.err().unwrap();
    let text = error.to_string();
    assert!(
        text.starts_with("no node answered: http://127.0.0.1:1 (C"),
        "{text}"
    );
}

/// A lock that is held looks the same as a missing leader: there is no response.
#[tokio::test]
async fn a_wait_for_a_lock_is_not_cut_short() {
    let late = Step::Late(Duration::from_secs(4), GRANTED);
    // This grant is stale when it arrives, so the client reads it again.
    let busy = Node::new(vec![late, Step::Late(Duration::ZERO, GRANTED)]).await;
    let client = impatient(&[DOWN, &busy.url, "http://127.0.0.1:2"]);
    let wait = Wait::lasting(Duration::from_secs(10));
    let granted = client.acquire(&request().with_wait(wait)).await;
    assert_eq!(granted.unwrap().value.fencing_token, 42);
}
