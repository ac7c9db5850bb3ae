//! `evermind freeze add --any-of`.

use std::sync::atomic::{AtomicBool, Ordering};

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::{
    NOT_ACQUIRED, REFUSED, SOON, UNAVAILABLE, await_waiters, freezes, run_at, sent, start,
};
use crate::harness::TestCluster;
use crate::harness::scripted_node::{Node, obliging};

const RESERVE: &str = "freeze add --any-of k l --reason demo";

#[test]
fn a_reservation_gets_a_free_member_or_leaves_nothing_behind() {
    let cluster = TestCluster::start_alone();
    let reserve = "freeze add --any-of a b --reason demo";
    let held = || cluster.succeeds("lock list --json").json()["locks"].take();
    cluster.succeeds("lock acquire a --lease 1h --uuid u");
    let key = cluster.succeeds("keys create").stdout;
    let refused = cluster.operate(&format!("{reserve} --api-key {}", key.trim()));
    refused.failed(REFUSED, "freeze");
    assert_eq!(held()[1], Value::Null);

    let reserved = cluster.succeeds(&format!("{reserve} --id f"));
    assert_eq!(reserved.stdout, "f\tb\n");
    assert_eq!(held()[1], Value::Null);
    (cluster.operate(&format!("{reserve} --wait 0"))).failed(NOT_ACQUIRED, "");

    let interrupted = start(&cluster, &format!("{reserve} --wait 1m"));
    await_waiters(&cluster, "a", 1);
    interrupted.signal(Signal::SIGTERM);
    assert_eq!(interrupted.end(SOON).status.code(), None);
    cluster.succeeds("lock release a --uuid u");
    let repeated = cluster.succeeds(&format!("{reserve} --id f"));
    assert_eq!(repeated.stdout, reserved.stdout);
    for other in [
        "a b --reason other",
        "a b --reason demo --owner other",
        "a c --reason demo",
    ] {
        cluster
            .operate(&format!("freeze add --id f --any-of {other}"))
            .failed(NOT_ACQUIRED, "another --id");
    }
    assert_eq!(held()[0], Value::Null);
    let freezes = freezes(&cluster);
    assert_eq!(freezes[0]["key"], "b");
    assert_eq!(freezes[1], Value::Null);
}

#[test]
fn a_reservation_with_an_unknown_outcome_is_undone() {
    static WAS_SENT: AtomicBool = AtomicBool::new(false);
    let node = Node::new(|path, body| match path {
        // This refusal ends the retries, but says nothing about the first attempt.
        "/v1/freezes" if WAS_SENT.swap(true, Ordering::SeqCst) => {
            Some((429, json!({ "code": "limit_reached" })))
        }
        "/v1/freezes" => Some((504, json!({ "code": "outcome_unknown", "message": "slow" }))),
        _ if path.starts_with("/v1/freezes/") => Some((200, json!({ "remaining": [] }))),
        _ => obliging(path, body),
    });
    let ended = run_at(&node, RESERVE);
    ended.failed(UNAVAILABLE, "the outcome is unknown");
    assert_eq!(ended.stdout, "");
    let adds = sent(&node, "/v1/freezes");
    let removal = format!("/v1/freezes/{}", adds[0]["id"].as_str().unwrap());
    for path in ["/lock/release", &removal] {
        assert_eq!(sent(&node, path).len(), 1, "{path}");
    }
}

#[test]
fn a_reservation_that_loses_a_race_tries_again_with_the_same_id() {
    static HAS_LOST: AtomicBool = AtomicBool::new(false);
    let node = Node::new(|path, body| {
        let freeze = json!({ "id": body["id"], "key": "k", "reason": "demo", "frozenFor": 0 });
        match path {
            "/v1/freezes" if HAS_LOST.swap(true, Ordering::SeqCst) => Some((200, freeze)),
            "/v1/freezes" => Some((409, json!({ "code": "freeze_conflict" }))),
            _ => obliging(path, body),
        }
    });
    let ended = run_at(&node, RESERVE);
    assert!(ended.status.success(), "{ended:?}");
    let adds = sent(&node, "/v1/freezes");
    assert_eq!(adds[0]["exclusive"], true);
    assert_eq!(adds[0], adds[1]);
    assert_eq!(sent(&node, "/lock/release").len(), 2);
}
