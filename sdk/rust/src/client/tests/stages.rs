//! The parts of stages and supervised sessions that the conformance suite cannot reach.

use serde_json::json;

use super::batch_node::{succeed, until};
use super::*;

const LONG: Duration = Duration::from_mins(10);
const SESSION: &str = r#"{"id":"evs_1","expiresIn":600000}"#;

fn refusal(status: u16, code: &str) -> (u16, String) {
    (status, json!({ "code": code }).to_string())
}

fn bodies(node: &Node, path: &str) -> Vec<Value> {
    let seen = node.seen().into_iter().filter(|it| it.line.contains(path));
    seen.map(|seen| seen.body).collect()
}

#[tokio::test]
async fn a_stage_has_its_own_lease_and_keeps_the_grant() {
    let node = Node::computing(async |seen| seen.answer(succeed)).await;
    let request = AcquireRequest {
        uuid: Some("u".to_owned()),
        ..AcquireRequest::new("k", LONG)
    };
    let options = StageOptions {
        lease: Some(Duration::from_secs(6)),
        owner: Some("apply".to_owned()),
        ..StageOptions::default()
    };
    let client = client(&[&node]);
    let guard = client.adopt_with(&request, &options).await.unwrap();
    assert!(guard.remaining() <= Duration::from_secs(6));
    let result = crate::ReleaseOptions::failure("exit\ncode 3");
    guard.keep_with(Duration::MAX, result).await.unwrap();
    client.close().await;
    let extends = bodies(&node, "/extend ");
    let [start, .., end, last] = &extends[..] else {
        panic!("{extends:?}");
    };
    assert_eq!(start["atLeast"], 600_000);
    assert_eq!(start["stage"]["lease"], 6_000);
    assert_eq!(start["stage"]["owner"], "apply");
    assert_eq!(end["stage"]["step"], "end");
    assert_eq!(end["stage"]["outcome"], "failure");
    assert_eq!(end["stage"]["outcomeMessage"], "exit code 3");
    assert_eq!(end["stage"]["id"], start["stage"]["id"]);
    assert_eq!(last["noExpiry"], true);
    assert!(bodies(&node, "/release ").is_empty());
}

#[tokio::test]
async fn a_grant_that_ends_between_the_adoption_and_the_start_has_ended() {
    let request = AcquireRequest {
        uuid: Some("u".to_owned()),
        ..AcquireRequest::new("k", LONG)
    };
    for (status, code) in [
        (404, "lock_not_found"),
        (409, "not_owner"),
        (409, "force_released"),
    ] {
        let node = Node::computing(move |seen| async move {
            if seen.line.contains("/extend ") {
                return refusal(status, code);
            }
            seen.answer(succeed)
        });
        let client = client(&[&node.await]);
        let error = client.adopt(&request).await.unwrap_err();
        assert_eq!(error.code(), Some(&crate::Code::GrantEnded), "{code}");
    }
}

#[tokio::test]
async fn a_first_lease_that_is_refused_is_cut_to_a_day() {
    let node = Node::computing(async |seen| match seen.body["lease"].as_u64() {
        Some(86_400_001..) => refusal(403, "forbidden"),
        _ => seen.answer(succeed),
    });
    let node = node.await;
    let (request, week) = (AcquireRequest::new("k", LONG), Duration::from_hours(168));
    let client = client(&[&node]);
    let _guard = client.lock_with_first_lease(&request, week).await.unwrap();
    let acquires = bodies(&node, "/acquire ");
    assert_eq!(acquires[0]["lease"], 604_800_000);
    assert_eq!(acquires.last().unwrap()["lease"], 86_400_000);
}

#[tokio::test]
async fn a_supervised_session_is_marked_first_and_closed_with_the_flag() {
    for old in [
        None,
        Some((400, "invalid_request")),
        Some((409, "cluster_conflict")),
    ] {
        let node = Node::computing(move |seen| async move {
            match old.filter(|_| seen.body["supervised"] == true) {
                Some((status, code)) => refusal(status, code),
                None if seen.line.contains("/close ") => (204, String::new()),
                None => (200, SESSION.to_owned()),
            }
        });
        let node = node.await;
        let client = client(&[&node]);
        let session = client.supervised_session(LONG, None).await.unwrap();
        assert_eq!(bodies(&node, "/keepalive ")[0]["supervised"], true);
        let result = crate::ReleaseOptions::failure("exit code 3");
        session.close_with(result).await.unwrap();
        let closes = bodies(&node, "/close ");
        assert_eq!(closes[0]["supervised"], true);
        assert_eq!(closes[0]["outcomeMessage"], "exit code 3");
        let is_plain = closes.last() == Some(&json!({ "session": "evs_1" }));
        assert_eq!(is_plain, old.is_some());
    }
}

#[tokio::test]
async fn a_supervised_session_keeps_asking_for_its_mark_until_the_upgrade() {
    let node = Node::computing(async |seen| match seen.body["supervised"].as_bool() {
        Some(true) => refusal(409, "cluster_conflict"),
        _ => (200, SESSION.to_owned()),
    });
    let node = node.await;
    let client = client(&[&node]);
    let ttl = Duration::from_millis(300);
    let _session = client.supervised_session(ttl, None).await.unwrap();
    let flags = || -> Vec<bool> {
        let bodies = bodies(&node, "/keepalive ").into_iter();
        bodies.map(|body| body["supervised"] == true).collect()
    };
    until(|| flags().windows(2).any(|pair| pair == [false, true])).await;
}

#[tokio::test]
async fn the_close_of_a_supervised_session_reports_that_it_stays_open() {
    let node = Node::computing(async |_| (202, r#"{"closedFor":7000}"#.to_owned())).await;
    let closed_for = Duration::from_secs(7);
    let outcome = client(&[&node]).try_close_session("evs_1").await.unwrap();
    assert_eq!(outcome, CloseOutcome::Supervised { closed_for });
}
