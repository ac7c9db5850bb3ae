//! Nodes that find their cluster through their seeds, or must stay out of it.

use std::fs;
use std::process::Command;
use std::time::Duration;

use super::bootstrap::{operate, succeeds};
use crate::harness::TestCluster;
use crate::harness::cluster::NODES;
use crate::harness::process::evermind;
use crate::harness::until::until;

const SOON: Duration = Duration::from_mins(1);
const NODE_UNFIT: i32 = 78;

fn with(variables: &[(&str, &str)]) -> Command {
    let mut command = evermind();
    command.envs(variables.iter().copied());
    command
}

fn wipe(cluster: &TestCluster, machine: u64) {
    cluster.kill(machine);
    fs::remove_dir_all(&cluster.node(machine).data_dir).unwrap();
}

#[track_caller]
fn await_members(cluster: &TestCluster, through: u64, count: usize) {
    until(&format!("there are {count} members"), SOON, || {
        (cluster.members(through).len() == count).then_some(())
    });
}

#[test]
fn the_cluster_forms_again_after_all_addresses_change() {
    let cluster = TestCluster::start_named();
    cluster.client(1).take("k", "u", 600_000);
    cluster.kill_all();
    let moved = |machine| format!("{}:7611", cluster.name(machine));
    let seeds = NODES.map(moved).join(",");
    for machine in NODES {
        cluster.node(machine).start_as(with(&[
            ("EVERMIND_SEEDS", &seeds),
            ("EVERMIND_ADVERTISE_PEER", &moved(machine)),
        ]));
    }
    cluster.await_ready();
    assert_eq!(cluster.client(3).waiting("k"), Some(0));
}

#[test]
fn a_wiped_node_joins_again_as_soon_as_the_old_voters_have_a_majority() {
    let cluster = TestCluster::start_named();
    cluster.client(1).take("k", "u", 600_000);
    cluster.kill(2);
    wipe(&cluster, 3);
    cluster.node(3).start();
    assert!(cluster.log_says(3, "a join needs a majority", SOON));
    cluster.node(2).start();
    until("the node has a new id", SOON, || {
        cluster.status(3)?["id"].as_u64().filter(|id| *id == 4)
    });
    assert_eq!(cluster.client(3).waiting("k"), Some(0));
}

#[test]
fn a_wiped_node_at_the_address_of_another_name_is_told_that_name() {
    let cluster = TestCluster::start_named();
    let (old, new) = (cluster.name(3), cluster.name(4));
    let address = cluster.peer_address(4).to_string();
    cluster.kill(3);
    cluster.node(3).start_as(with(&[
        ("EVERMIND_ADVERTISE_PEER", &address),
        ("EVERMIND_PEER_LISTEN", &address),
    ]));
    until("the new address is recorded", SOON, || {
        let status = cluster.status(cluster.leader())?;
        let mut members = status["members"].as_array()?.iter();
        members.any(|m| m["peer"] == *address).then_some(())
    });
    cluster.kill(3);
    let hint = format!("`--name {old}`");
    cluster.node(4).start();
    assert!(cluster.log_says(4, &hint, SOON));
    operate(&cluster, &format!("cluster add {new} --no-wait")).failed(2, &hint);
}

#[test]
fn a_stray_a_namesake_and_a_wrong_address_record_nothing() {
    let cluster = TestCluster::start_named();
    cluster.node(4).start();
    assert!(cluster.log_says(4, "has not admitted the name", SOON));
    wipe(&cluster, 4);

    let mut namesake = with(&[
        ("EVERMIND_NAME", &cluster.name(2)),
        (
            "EVERMIND_ADVERTISE_PEER",
            &cluster.peer_address(5).to_string(),
        ),
    ]);
    cluster.node(5).start_without("--name", namesake);
    assert!(cluster.log_says(5, "only a node with both can replace", SOON));
    wipe(&cluster, 5);

    // The same name and the same advertised address, where the member still responds.
    namesake = with(&[
        ("EVERMIND_NAME", &cluster.name(2)),
        (
            "EVERMIND_ADVERTISE_PEER",
            &cluster.peer_address(2).to_string(),
        ),
        ("EVERMIND_PEER_LISTEN", &cluster.peer_address(5).to_string()),
        ("EVERMIND_LISTEN", &cluster.node(5).http.to_string()),
    ]);
    cluster.node(5).start_without("--name", namesake);
    assert!(cluster.log_says(5, "another node responds at", SOON));

    let name = cluster.name(4);
    succeeds(&cluster, &format!("cluster add {name} --no-wait"));
    cluster.node(4).start_as(with(&[
        ("EVERMIND_ADVERTISE_PEER", &format!("{name}:1")),
        ("EVERMIND_PEER_LISTEN", &cluster.peer_address(4).to_string()),
    ]));
    assert!(cluster.log_says(4, "cannot reach this node at", SOON));
    assert_eq!(cluster.members(cluster.leader()).len(), 3);

    // The control: at the right address the admitted node joins, and serves before it votes.
    cluster.kill(4);
    cluster.node(4).start();
    await_members(&cluster, 4, 4);
    cluster.client(4).take("k", "u", 1_000);
    let is_ready = cluster.client(4).get("/readyz").status == 200;
    assert!(!is_ready || cluster.members(4).contains(&(4, true)));
}

#[test]
fn an_old_node_stops_for_good_after_a_recovery_and_joins_once_it_is_empty() {
    let cluster = TestCluster::start_named();
    cluster.client(1).take("k", "u", 600_000);
    let id = cluster.id(1);
    cluster.kill_all();
    let dir = cluster.node(1).data_dir.display().to_string();
    succeeds(
        &cluster,
        &format!("backup restore --in-place --data-dir {dir} --supersede {id}"),
    );
    cluster.restart(1);
    let is_refused = || {
        cluster.node(2).start();
        let code = cluster.node(2).exit(SOON).and_then(|status| status.code());
        code == Some(NODE_UNFIT)
    };
    assert!(is_refused() && cluster.log_says(2, "is superseded", SOON));
    cluster.kill(1);
    assert!(is_refused(), "while the newer cluster is down");
    assert!(cluster.node(2).data_dir.join("node").exists());

    wipe(&cluster, 2);
    cluster.node(2).start();
    cluster.restart(1);
    await_members(&cluster, 2, 2);
    assert_eq!(cluster.client(2).waiting("k"), Some(0));
}

/// Two empty disks are a majority. They would grant the lock again.
#[test]
fn two_lost_disks_do_not_bootstrap_a_second_cluster_while_the_third_node_is_down() {
    let cluster = TestCluster::start_named();
    let line = format!(
        "cluster bootstrap --new-cluster={} --timeout 3s",
        cluster.id(1)
    );
    cluster.kill_all();
    for machine in [1, 2] {
        wipe(&cluster, machine);
        cluster.node(machine).start();
    }
    let refused = operate(&cluster, &line);
    refused.failed(69, &cluster.name(3));
    for machine in [1, 2] {
        assert!(!cluster.node(machine).data_dir.join("member").exists());
    }
}

#[test]
fn slow_a_node_joins_after_the_log_was_purged() {
    let cluster = TestCluster::start_with(&["--log-bytes-kept", "4096", "--log-entries-kept", "1"]);
    let leader = cluster.leader();
    for number in 0..50 {
        cluster
            .client(leader)
            .take(&format!("k{number}"), "u", 600_000);
    }
    until("a snapshot replaces the log", SOON, || {
        let snapshots = cluster.node(leader).data_dir.join("snapshot");
        snapshots.read_dir().unwrap().next()
    })
    .unwrap();
    cluster.join(4, leader);
    cluster.await_voters(leader, 4);
    assert_eq!(cluster.client(4).waiting("k0"), Some(0));
}

#[test]
fn a_node_accepts_its_peers_while_a_silent_seed_delays_its_start() {
    let cluster = TestCluster::start_named();
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let seeds = format!("{},{}", cluster.name(3), silent.local_addr().unwrap());
    // A clean stop writes a checkpoint, so the node knows its members at the next start.
    assert!(cluster.terminate(3, SOON).is_some());
    let before = cluster.node(3).log_text().len();
    cluster
        .node(3)
        .start_as(with(&[("EVERMIND_SEEDS", &seeds)]));
    cluster.await_ready();
    let log = cluster.node(3).log_text();
    assert!(!log[before..].contains("not a member"), "{log}");
}
