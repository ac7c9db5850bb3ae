//! Locks and sessions that renew themselves. The conformance suite covers their timing.

use evermind_protocol::Mode;

use super::batch_node::{succeed, until};
use super::*;

const SESSION: &str = r#"{"id":"evs_1","name":"ses_1","expiresIn":600000}"#;
const LONG_GRANT: &str = r#"{"acquired":true,"lockAcquisitionAttempts":1,"config":{"key":"k","retryAttempts":0,"retryDelay":0,"retryJitter":0,"uuid":"u-1","fifo":false},"message":null,"fencingToken":42,"expiresIn":600000,"waited":0}"#;
const LONG: Duration = Duration::from_mins(10);

fn granting() -> Vec<Step> {
    (0..8).map(|_| Step::Answer(200, LONG_GRANT)).collect()
}

/// Waits until the node has received `count` requests, and returns them.
async fn seen(node: &Node, count: usize) -> Vec<Seen> {
    let arrived = async {
        while node.seen().len() < count {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let outcome = tokio::time::timeout(Duration::from_secs(30), arrived).await;
    assert!(outcome.is_ok(), "{:?}", node.seen());
    node.seen()
}

#[tokio::test]
async fn a_dropped_guard_is_released_and_its_clones_see_the_end() {
    let node = Node::new(granting()).await;
    let client = client(&[&node]);
    let guard = client.lock(&AcquireRequest::new("k", LONG)).await.unwrap();
    let lock = HeldLock::clone(&guard);
    assert!(!format!("{guard:?}").contains(lock.uuid()));
    drop(guard);
    assert!(lock.remaining().is_zero());
    assert_eq!(lock.lost().await.reason, "it was released");
    let seen = seen(&node, 2).await;
    assert!(seen[1].line.starts_with("POST /lock/release"));
    assert_eq!(seen[1].body["uuid"], lock.uuid());
}

#[tokio::test]
async fn a_candidate_adds_its_mark_to_the_metadata() {
    use serde_json::json;
    for (given, sent) in [
        (json!(null), json!({ "election": true })),
        (
            json!({ "zone": "a" }),
            json!({ "election": true, "zone": "a" }),
        ),
        (json!({ "election": false }), json!({ "election": false })),
    ] {
        let node = Node::new(granting()).await;
        let request = AcquireRequest {
            metadata: given.as_object().cloned(),
            ..AcquireRequest::new("k", LONG)
        };
        let _term = client(&[&node]).campaign(&request).await.unwrap();
        assert_eq!(node.seen()[0].body["metadata"], sent);
    }
}

#[tokio::test]
async fn a_routine_that_outlasts_the_maximum_hold_time_reports_that() {
    // The renewal is due at once, and its response has less than the lease.
    let node = Node::computing(async |seen| {
        if seen.line.contains("/extend ") {
            let extended = r#"{"extended":true,"message":null,"fencingToken":42,"expiresIn":2000}"#;
            return (200, extended.to_owned());
        }
        if seen.line.contains("/acquire ") {
            return (200, LONG_GRANT.replace("600000", "300000"));
        }
        (200, RELEASED.to_owned())
    });
    let node = node.await;
    let client = client(&[&node]);
    let routine = async |lock: HeldLock| Err::<(), Error>(lock.lost().await.into());
    let request = AcquireRequest::new("k", LONG);
    client.with_lock(&request, routine).await.unwrap_err();
    let seen = node.seen();
    let release = seen.iter().find(|it| it.line.contains("/release "));
    assert_eq!(
        release.unwrap().body["outcomeMessage"],
        crate::MAX_HOLD_PASSED
    );
}

/// Otherwise a delayed acquire could be granted after the release has found nothing to release.
#[tokio::test]
async fn the_release_after_a_cancellation_settles_the_acquire() {
    let node = Node::new(vec![Step::NoResponse, Step::Answer(200, RELEASED)]).await;
    let client = client(&[&node]);
    // The first client id is full now, and has room again when the acquire is cancelled.
    let others: Vec<_> = (0..16)
        .map(|_| client.nodes.begin_operation().unwrap())
        .collect();
    let request = request();
    tokio::select! {
        _ = client.lock(&request) => panic!("the node is unresponsive"),
        _ = seen(&node, 1) => drop(others),
    }
    let seen = seen(&node, 2).await;
    assert_eq!(seen[1].body["uuid"], seen[0].body["uuid"]);
    assert_eq!(seen[1].operation().0, seen[0].operation().0);
    assert_eq!(seen[1].header("evermind-operation"), "2/2;open");
}

#[tokio::test]
async fn a_nested_acquire_fails_only_if_it_would_wait_for_its_own_routine() {
    let exclusive = AcquireRequest::new("k", LONG);
    let shared = AcquireRequest {
        mode: Some(Mode::Shared),
        ..exclusive.clone()
    };
    let permit = |limit| AcquireRequest {
        limit: Some(limit),
        ..exclusive.clone()
    };
    for (outer, inner, is_refused) in [
        (&exclusive, &exclusive, true),
        (&exclusive, &shared, true),
        (&shared, &exclusive, true),
        (&permit(1), &permit(1), true),
        (&shared, &shared, false),
        (&permit(2), &permit(2), false),
        (&exclusive, &AcquireRequest::new("other", LONG), false),
    ] {
        let node = Node::new(granting()).await;
        let client = client(&[&node]);
        let nested = |_| async { client.lock(inner).await.map(drop) };
        match client.with_lock(outer, nested).await {
            Err(Error::Reentrant { .. }) if is_refused => {}
            Ok(()) if !is_refused => {}
            other => panic!("{outer:?} {inner:?}: {other:?}"),
        }
    }
}

#[tokio::test]
async fn the_keys_of_an_acquire_are_a_set() {
    let node = Node::new(granting()).await;
    for keys in [&["a"][..], &["a", "a"], &["b", "a", "b"]] {
        let request = AcquireRequest {
            keys: Some(keys.iter().map(ToString::to_string).collect()),
            ..AcquireRequest::default()
        };
        client(&[&node]).acquire(&request).await.unwrap();
    }
    let sent = |seen: &Seen| format!("{} {}", seen.body["key"], seen.body["keys"]);
    let sent: Vec<_> = node.seen().iter().map(sent).collect();
    assert_eq!(sent, [r#""a" null"#, r#""a" null"#, r#"null ["b","a"]"#]);
}

#[tokio::test]
async fn no_acquire_is_sent_with_soft_fail() {
    let node = Node::computing(async |seen| seen.answer(succeed)).await;
    let client = client(&[&node]);
    let request = AcquireRequest {
        soft_fail: true,
        uuid: Some("u".to_owned()),
        ..AcquireRequest::new("k", LONG)
    };
    client.acquire(&request).await.unwrap();
    let _adopted = client.adopt(&request).await.unwrap();
    let _locked = client.lock(&request).await.unwrap();
    assert!(node.seen().iter().all(|it| it.body["softFail"].is_null()));
}

#[tokio::test]
async fn an_ended_grant_is_neither_awaited_nor_released_by_an_adoption() {
    let ended = Step::Answer(409, r#"{"code":"grant_ended"}"#);
    let node = Node::new(vec![Step::Close, ended, Step::Answer(200, LONG_GRANT)]).await;
    let client = client(&[&node]);
    let request = AcquireRequest {
        uuid: Some("u".to_owned()),
        ..AcquireRequest::new("k", LONG)
    };
    let error = client.adopt(&request).await.unwrap_err();
    assert_eq!(error.code(), Some(&crate::Code::GrantEnded));
    client.close().await;
    assert!(node.seen().iter().all(|it| it.body["adopt"] == true));
}

#[tokio::test]
async fn a_retried_release_with_after_returns_the_real_time_or_the_refusal() {
    for (status, body, expected) in [
        (
            200,
            r#"{"released":true,"message":null,"closedFor":7000}"#,
            Ok(Some(Duration::from_secs(7))),
        ),
        (
            403,
            r#"{"code":"forbidden"}"#,
            Err(Some(crate::Code::Forbidden)),
        ),
    ] {
        let node = Node::new(vec![
            Step::Answer(200, LONG_GRANT),
            Step::Close,
            Step::Answer(status, body),
        ])
        .await;
        let client = client(&[&node]);
        let guard = client.lock(&AcquireRequest::new("k", LONG)).await.unwrap();
        let closed = guard.release_after(Duration::from_hours(48)).await;
        assert_eq!(closed.map_err(|error| error.code().copied()), expected);
        let seen = node.seen();
        assert_eq!(seen[1].operation(), seen[2].operation());
    }
}

#[tokio::test]
async fn a_session_is_closed_with_its_client_once_its_locks_are_released() {
    let gone = || Step::Answer(404, r#"{"code":"session_not_found"}"#);
    let steps = vec![
        Step::Answer(200, SESSION),
        Step::Answer(200, LONG_GRANT),
        gone(),
        gone(),
    ];
    let node = Node::new(steps).await;
    let client = client(&[&node]);
    let session = client.session(LONG, None).await.unwrap();
    let lock = session.lock(&request()).await.unwrap();
    let holder = async {
        lock.lost().await;
        assert!(matches!(lock.release().await, Err(Error::Lost(_))));
    };
    tokio::join!(client.close(), holder);
    session.lost().await;
    assert!(matches!(client.lock(&request()).await, Err(Error::Closed)));
    let seen = seen(&node, 4).await;
    assert!(seen[3].line.starts_with("POST /v1/sessions/close"));
}

#[tokio::test]
async fn closing_the_client_frees_no_lock_whose_guard_exists() {
    let mut steps = granting();
    steps.insert(0, Step::Answer(200, SESSION));
    let node = Node::new(steps).await;
    let client = client(&[&node]).with_release_timeout(Duration::from_millis(200));
    let session = client.session(LONG, None).await.unwrap();
    let request = AcquireRequest::new("k", LONG);
    let guards = [session.lock(&request).await, client.lock(&request).await];
    client.close().await;
    assert!(matches!(session.close().await, Err(Error::Closed)));
    for guard in guards {
        let outcome = guard.unwrap().release().await;
        assert!(matches!(outcome, Err(Error::Lost(_))));
    }
    assert_eq!(node.seen().len(), 3);
}

#[test]
fn a_client_is_created_from_the_environment() {
    let client = |variables: &[(&str, &str)]| {
        Client::from_variables(|name| {
            let found = variables.iter().find(|(variable, _)| *variable == name);
            found.map(|(_, value)| (*value).to_owned())
        })
    };
    let key = ("EVERMIND_API_KEY", "evk_1");
    assert_eq!(client(&[key]).unwrap().endpoints().len(), 3);
    let urls = ("EVERMIND_BASE_URL", "http://a:1, http://b:1,");
    assert_eq!(client(&[key, urls]).unwrap().endpoints().len(), 2);
    for wrong in [
        &[("EVERMIND_API_KEY", "")][..],
        &[key, ("EVERMIND_CA_FILE", "/nowhere")],
        &[key, ("EVERMIND_CERT_FILE", "/nowhere")],
        &[key, ("EVERMIND_KEY_FILE", "/nowhere")],
    ] {
        assert!(matches!(client(wrong), Err(Error::Environment(_))));
    }
}

#[tokio::test]
async fn the_extension_of_a_late_grant_ends_with_the_time_limit() {
    let node = Node::computing(async |seen| {
        if seen.line.contains("/extend ") {
            std::future::pending::<()>().await;
        }
        (200, LONG_GRANT.to_owned())
    });
    let client = client(&[&node.await]).with_timeout(Duration::from_secs(1));
    // Only 10 min of the lease are left when the grant arrives.
    let request = AcquireRequest::new("k", LONG * 6).with_wait(Wait::lasting(Duration::ZERO));
    let ended = tokio::time::timeout(Duration::from_secs(20), client.lock(&request));
    assert!(ended.await.is_ok());
}

#[tokio::test]
async fn a_scoped_call_ends_at_the_acceptance_and_the_close_at_the_commit() {
    let (commit, committed) = tokio::sync::oneshot::channel();
    let node = Node::new(vec![Step::Answer(200, LONG_GRANT), Step::Accept(committed)]).await;
    let client = client(&[&node]).with_prefix("p/");
    let routine = async |_| Ok::<_, Error>(());
    client.with_lock(&request(), routine).await.unwrap();
    assert_eq!(node.seen()[1].header("prefer"), "respond-async");
    let (pending, keys) = (&client.nodes.shared.pending_releases, ["p/k".to_owned()]);
    let release = pending.accepted(&keys).remove(0);
    drop(commit);
    client.close().await;
    assert!(pending.accepted(&keys).is_empty());
    assert!(!release.may_be_overtaken().await);
}

#[tokio::test]
async fn a_routine_that_is_cancelled_has_failed() {
    let steps = vec![Step::Answer(200, LONG_GRANT), Step::Answer(200, RELEASED)];
    let node = Node::new(steps).await;
    let client = client(&[&node]);
    let (started, has_started) = tokio::sync::oneshot::channel();
    let request = AcquireRequest::new("k", LONG);
    let routine = |_| {
        started.send(()).unwrap();
        std::future::pending::<Result<(), Error>>()
    };
    tokio::select! {
        _ = client.with_lock(&request, routine) => panic!("the routine never returns"),
        _ = has_started => {}
    }
    client.close().await;
    let release = node.seen().pop().unwrap().body;
    assert_eq!(release["outcome"], "failure");
    assert_eq!(release["outcomeMessage"], "cancelled");
}

#[tokio::test]
async fn a_long_lease_ends_at_its_maximum_hold() {
    // With 10 min left of a lease of 2^32 ms, the first extension is due at once.
    let rest = Step::Answer(
        200,
        r#"{"extended":true,"message":null,"fencingToken":42,"expiresIn":590000}"#,
    );
    let node = Node::new(vec![Step::Answer(200, LONG_GRANT), rest]).await;
    let request = AcquireRequest::new("k", Duration::from_millis(1 << 32));
    let lock = client(&[&node]).lock(&request).await.unwrap();
    assert!((LONG / 2..LONG).contains(&lock.remaining()));
}

#[tokio::test]
async fn a_release_that_finds_a_successor_without_the_lock_names_the_restore() {
    for (successor, is_restored) in [("0000000a/1", false), ("0000000b/99", true)] {
        let gone = Step::Answer(404, r#"{"code":"lock_not_found"}"#);
        let node = Node::new(vec![Step::Answer(200, LONG_GRANT), gone]).await;
        let client = client(&[&node]).with_cluster("0000000a/1".parse().unwrap());
        let guard = client.lock(&AcquireRequest::new("k", LONG)).await.unwrap();
        let _moved = client.with_cluster(successor.parse().unwrap());
        let text = guard.release().await.unwrap_err().to_string();
        assert_eq!(text.contains("restored"), is_restored, "{text}");
    }
}

async fn with_sessions() -> Node {
    let node = Node::computing(async |seen| match seen.line.split(' ').nth(1) {
        Some("/v1/sessions" | "/v1/sessions/keepalive") => (200, SESSION.to_owned()),
        Some("/v1/sessions/close") => (204, String::new()),
        _ => seen.answer(succeed),
    });
    node.await
}

#[tokio::test]
async fn a_session_is_closed_only_after_its_routines() {
    let node = with_sessions().await;
    let is_closed = || node.seen().iter().any(|it| it.line.contains("/close "));
    let client = client(&[&node]).with_release_timeout(Duration::from_millis(200));
    let session = client.session(LONG, None).await.unwrap();
    let routine = async |_| {
        session.close().await.unwrap_err();
        assert!(!is_closed());
        Ok::<(), Error>(())
    };
    session.with_lock(&request(), routine).await.unwrap_err();
    until(is_closed).await;
}

#[tokio::test]
async fn a_closing_session_is_kept_alive_for_its_routines() {
    let node = with_sessions().await;
    let keep_alives = || {
        let seen = node.seen().into_iter();
        seen.filter(|it| it.line.contains("/keepalive ")).count()
    };
    let client = client(&[&node]).with_release_timeout(Duration::from_millis(200));
    let session = client.session(Duration::from_secs(3), None).await.unwrap();
    let routine = async |_| {
        session.close().await.unwrap_err();
        let before = keep_alives();
        until(|| keep_alives() > before).await;
        Ok::<(), Error>(())
    };
    let outcome = session.with_lock(&request(), routine).await;
    assert!(matches!(outcome, Err(Error::Lost(_))));
}

#[tokio::test]
async fn a_dropped_session_is_closed_only_after_its_guards() {
    let node = with_sessions().await;
    let is_closed = || node.seen().iter().any(|it| it.line.contains("/close "));
    let client = client(&[&node]);
    let session = client.session(LONG, None).await.unwrap();
    let guard = session.lock(&request()).await.unwrap();
    drop(session);
    guard.lost().await;
    // Two round trips give an early close the time to arrive.
    for _ in 0..2 {
        client.extend("k", "u", 1).await.unwrap();
    }
    assert!(!is_closed());
    drop(guard);
    until(is_closed).await;
}
