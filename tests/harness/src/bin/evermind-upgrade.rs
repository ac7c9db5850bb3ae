//! Performs a rolling upgrade from the previous release under load, and rolls one node back.
//!
//! `cargo xtask test --only upgrade` builds both binaries and runs this. `EVERMIND_CLIENTS` sets
//! the number of clients.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use evermind_harness::TestCluster;
use evermind_harness::cluster::NODES;
use evermind_harness::history::History;
use evermind_harness::http::Request;
use evermind_harness::load::{Load, under_load};
use evermind_harness::process::{evermind, stripped};
use evermind_harness::until::{until, until_or};
use serde_json::json;

/// A node that is asked to stop exits within this time.
const EXIT_WITHIN: Duration = Duration::from_secs(15);

/// Number of cycles that the clients complete between two steps.
const CYCLES: u64 = 100;

fn main() {
    let previous = std::env::var_os("EVERMIND_PREVIOUS").map(PathBuf::from);
    let previous = previous.expect("EVERMIND_PREVIOUS is the binary of the previous release");
    let old = || stripped(Command::new(&previous));
    let cluster = TestCluster::prepare();
    for id in NODES {
        cluster.node(id).start_as(old());
    }
    cluster.await_ready();
    let licence = cluster.licence("team", &json!({}));
    let change = |node| {
        let path = format!("/admin/licences/{}", licence.id);
        let request = Request::json_by("PATCH", path, &json!({ "limit": 5 }));
        cluster
            .client(node)
            .send(&request.bearer(&cluster.admin_token))
    };

    let clients =
        std::env::var("EVERMIND_CLIENTS").map_or(8, |count| count.parse().expect("a number"));
    let history = History::default();
    let ((), report) = under_load(&cluster, clients, &history, |load| {
        // Each node gets the new binary. Old and new nodes lead in between.
        for id in NODES {
            stop(&cluster, load, id);
            cluster.restart(id);
            println!(
                "node {id} runs the new version, node {} leads",
                cluster.leader()
            );
        }
        // Nothing has been written yet that the old binary cannot read.
        let refused = change(1);
        assert_eq!(refused.status, 409, "{refused}");
        assert!(
            refused.text("detail").contains("evermind cluster upgrade"),
            "{refused}"
        );
        stop(&cluster, load, 2);
        cluster.node(2).start_as(old());
        cluster.await_ready();
        println!("node 2 was rolled back to the old version");
        let early = cluster.admin(1, "POST", "/admin/cluster/level", &json!({}));
        assert_eq!(early.status, 409, "an old node would stop: {early}");
        stop(&cluster, load, 2);
        cluster.restart(2);

        until("the cluster version is raised", EXIT_WITHIN, || {
            let raised = cluster.admin(1, "POST", "/admin/cluster/level", &json!({}));
            (raised.status == 204).then_some(())
        });
        let changed = change(3);
        assert_eq!(changed.status, 204, "{changed}");
        println!("the cluster version was raised, and the new features are in use");
    });
    report.assert_seamless();
    history.assert_safe();

    assert!(cluster.terminate(3, EXIT_WITHIN).is_some());
    cluster.node(3).start_as(old());
    let ended = cluster.node(3).exit(EXIT_WITHIN);
    assert!(
        ended.is_some_and(|status| !status.success()),
        "the old binary did not refuse to start: {ended:?}"
    );
    assert!(
        cluster.log_says(3, "newer version", Duration::ZERO),
        "the old binary does not log the reason"
    );
    println!("{} cycles, 0 failures", report.cycles);
    drop(cluster);
    without_an_operator(old);
}

/// With `--auto-level-after`, the leader raises the cluster version once all nodes are upgraded.
fn without_an_operator(old: impl Fn() -> Command) {
    let cluster = TestCluster::prepare();
    for id in NODES {
        cluster.node(id).start_as(old());
    }
    cluster.await_ready();
    let is_raised = || {
        let status = cluster.client(1).get("/v1/cluster");
        (status.number("level") > 1).then_some(())
    };
    for id in NODES {
        if id == 3 {
            cluster.hand_over(cluster.leader(), 1);
            assert_eq!(until_or(Duration::from_secs(3), is_raised), None);
        }
        assert!(cluster.terminate(id, EXIT_WITHIN).is_some());
        let mut new = evermind();
        new.env("EVERMIND_AUTO_LEVEL_AFTER", "1s");
        cluster.node(id).start_as(new);
        cluster.await_ready();
    }
    until(
        "the leader raises the cluster version",
        EXIT_WITHIN,
        is_raised,
    );
    println!("a second cluster has raised its version automatically");
}

fn stop(cluster: &TestCluster, load: &Load, id: u64) {
    let cycles = load.cycles();
    until("the load runs", Duration::from_secs(20), || {
        (load.cycles() > cycles + CYCLES).then_some(())
    });
    let status = cluster.terminate(id, EXIT_WITHIN);
    assert!(status.is_some_and(|status| status.success()), "{status:?}");
}
