//! The history and the events through a rolling upgrade, a rollback and the raise.

use evermind_harness::TestCluster;
use evermind_harness::cluster::NODES;
use evermind_harness::process::{evermind, previous};
use serde_json::{Value, json};

use super::{can_be_raised, old_cluster, raise, restart_as};

/// Returns the records under `prefix`, on which all nodes must agree.
pub(super) fn agreed(cluster: &TestCluster, prefix: &str) -> Vec<Value> {
    let [first, second, third] = NODES.map(|id| {
        let path = format!("/v1/history?prefix={prefix}&limit=1000");
        let page = cluster.client(id).get(&path).json();
        (page["records"].clone(), page["completeSinceMs"].clone())
    });
    assert_eq!([&first, &first], [&second, &third]);
    first.0.as_array().expect("a list of records").clone()
}

/// Fails a run that has a minimum hold, and breaks its lock. Returns the types of its events, whose
/// cursors must be the same at all nodes.
fn fail_and_break(cluster: &TestCluster, id: u64, key: &str) -> Vec<String> {
    let client = cluster.client(id);
    let start = client.get("/v1/events?wait=0").text("cursor");
    let token = client.take(key, "u", 60_000).token();
    let release = json!({ "key": key, "uuid": "u", "after": 60_000, "outcome": "failure" });
    assert_eq!(client.post("/lock/release", &release).status, 200);
    let path = format!("/admin/locks/default?key={key}&fencingToken={token}&reason=hotfix");
    let forced = cluster.admin(id, "DELETE", &path, &json!({}));
    assert_eq!(forced.status, 200, "{forced}");
    // The reads are linearizable, so every node has the events afterwards.
    assert_eq!(agreed(cluster, key).len(), 1);
    let [first, second, third] = NODES.map(|id| {
        let path = format!("/v1/events?key={key}&after={start}&wait=0");
        cluster.client(id).get(&path).json()["events"].clone()
    });
    assert_eq!([&first, &first], [&second, &third]);
    let events = first.as_array().expect("a list of events").iter();
    events.map(|event| event["type"].to_string()).collect()
}

#[test]
fn the_history_survives_a_rolling_upgrade_and_a_rollback() {
    let cluster = old_cluster(&[]);
    let has_new_version = can_be_raised(&cluster);
    let old_events = fail_and_break(&cluster, 1, "run/first");
    let switches = [
        (1, evermind()),
        (2, evermind()),
        (3, evermind()),
        (2, previous()),
        (2, evermind()),
    ];
    for (step, (id, binary)) in switches.into_iter().enumerate() {
        let before = agreed(&cluster, "run/");
        restart_as(&cluster, id, binary);
        assert_eq!(agreed(&cluster, "run/"), before);
        let events = fail_and_break(&cluster, id, &format!("run/{step}"));
        assert_eq!(events, old_events);
    }
    let before = agreed(&cluster, "run/");
    raise(&cluster);
    let events = fail_and_break(&cluster, 1, "run/last");
    restart_as(&cluster, 3, evermind());
    let after = agreed(&cluster, "run/");
    assert_eq!((after.len(), &after[1..]), (7, &before[..]));
    if has_new_version {
        assert_eq!(events.join(" "), r#""granted" "finished" "force_released""#);
        assert_eq!(after[0]["forced"]["reason"], "hotfix");
        assert!(after[0]["apiKey"].is_string(), "{}", after[0]);
    }
    for id in NODES {
        // A node copies the history of a peer if it cannot read its own, which would hide a loss.
        let log = cluster.node(id).log_text();
        assert!(!log.contains("history file"), "node {id}: {log}");
        assert!(!log.contains("copied the history"), "node {id}: {log}");
    }
}
