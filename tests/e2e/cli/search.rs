//! The searches of the commands, which the server answers.

use std::time::Duration;

use serde_json::json;

use crate::harness::cluster::NODES;
use crate::harness::{TestCluster, until};

#[test]
fn the_commands_find_locks_runs_changes_and_licences() {
    let cluster = TestCluster::start_alone();
    let client = cluster.client(1);
    for (uuid, outcome) in [("first", "failure"), ("second", "success")] {
        let metadata = json!({ "commit": format!("{uuid}-commit") });
        let acquire = json!({ "key": "nightly", "uuid": uuid, "metadata": metadata });
        assert_eq!(client.acquire(&acquire).status, 200);
        let release = json!({ "key": "nightly", "uuid": uuid, "outcome": outcome });
        assert_eq!(client.post("/lock/release", &release).status, 200);
    }
    let output = |line: &str| cluster.succeeds(line).stdout;
    let problems = output("lock history --problems");
    assert!(
        problems.contains("failure") && !problems.contains("success"),
        "{problems}"
    );
    let runs = output("lock history --search SECOND-commit");
    assert!(
        runs.contains("success") && !runs.contains("failure"),
        "{runs}"
    );

    client.take("mail", "m", 60_000);
    client.take("deploy", "d", 60_000);
    cluster.succeeds("lock break deploy --yes --reason hung");
    for line in ["lock list --search DEPL", "lock list --closed"] {
        let locks = output(line);
        assert!(
            locks.contains("deploy") && !locks.contains("mail"),
            "{locks}"
        );
    }

    cluster.succeeds("licences create --name empty --tenant payments --quota 0");
    let licences = output("licences list --search used");
    assert!(
        licences.contains("payments") && !licences.contains("default"),
        "{licences}"
    );
    let changes = output("audit --search hung");
    assert!(
        changes.contains("deploy") && changes.lines().count() == 1,
        "{changes}"
    );
    let newest = cluster.succeeds("audit -n 1").stderr;
    let (_, cursor) = newest.split_once("--cursor ").unwrap();
    assert_eq!(
        output(&format!("audit -n 1 --cursor {}", cursor.trim())),
        changes
    );
}

#[test]
fn every_node_reports_the_waits_of_all_nodes() {
    let cluster = TestCluster::start();
    cluster.client(1).take("k", "holder", 60_000);
    for id in NODES {
        let wait = json!({ "key": "k", "retryAttempts": 2, "retryDelay": 10, "retryJitter": 0 });
        assert_eq!(cluster.client(id).acquire(&wait).status, 423);
    }
    let report = |id| {
        let advice = cluster.client(id).get("/v1/optimize?allNodes=true").json();
        json!([advice["settings"][0]["waits"], advice["complete"]])
    };
    until("all nodes agree", Duration::from_secs(20), || {
        let do_agree = NODES.into_iter().all(|id| report(id) == json!([3, true]));
        do_agree.then_some(())
    });
    let advice = cluster.succeeds("optimize --json").json();
    assert_eq!(advice["retries"][0]["waits"], 3);

    let (leader, follower) = (cluster.leader(), cluster.followers()[0]);
    cluster.kill(follower);
    assert_eq!(report(leader), json!([2, false]));
}
