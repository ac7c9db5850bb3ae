//! The ways in which an operator can end up with two clusters.

use std::fs;
use std::time::Duration;

use serde_json::json;

use crate::harness::command::Ended;
use crate::harness::http::Request;
use crate::harness::process::evermind;
use crate::harness::{TestCluster, until};

const SOON: Duration = Duration::from_secs(30);

/// Starts a cluster and saves a backup. Also returns the cluster's id.
fn backed_up() -> (TestCluster, String) {
    let cluster = TestCluster::start_named();
    cluster.succeeds(&format!("backup save {}/backup", cluster.dir().display()));
    let id = cluster.id(1);
    (cluster, id)
}

fn restore(cluster: &TestCluster, machine: u64, flags: &str) -> Ended {
    let dir = &cluster.node(machine).data_dir;
    let _ = fs::remove_dir_all(dir);
    cluster.operate(&format!(
        "backup restore --from {}/backup --data-dir {} --hold-off 0s {flags}",
        cluster.dir().display(),
        dir.display()
    ))
}

#[track_caller]
fn start_restored(cluster: &TestCluster, machine: u64, flags: &str) -> String {
    let restored = restore(cluster, machine, &format!("--json {flags}"));
    assert!(restored.status.success(), "{restored:?}");
    cluster.node(machine).start();
    restored.json()["cluster"].as_str().unwrap()[..8].to_owned()
}

/// Waits until the response of `/readyz` contains `text`.
#[track_caller]
fn reports(cluster: &TestCluster, machine: u64, text: &str) {
    until(text, SOON, || {
        let answer = cluster
            .client(machine)
            .try_send(&Request::get("/readyz"))
            .ok()?;
        answer.to_string().contains(text).then_some(())
    });
}

#[track_caller]
fn is_superseded(cluster: &TestCluster, machine: u64) {
    let exit = cluster.node(machine).exit(SOON);
    assert_eq!(exit.and_then(|status| status.code()), Some(78));
    assert!(cluster.node(machine).data_dir.join("superseded").exists());
}

const READY: &str = r#""ready":true"#;

#[test]
fn a_restore_beside_a_leader_is_refused_and_stops_no_node() {
    let (cluster, id) = backed_up();
    cluster.kill(3);
    cluster.leader_among(&[1, 2]);
    let flags = format!(
        "--config {} --supersede {id}",
        cluster.node_file().display()
    );
    restore(&cluster, 3, &flags).failed(1, "has a leader");
    assert!(!cluster.node(3).data_dir.exists());

    start_restored(&cluster, 3, &format!("--supersede {id}"));
    reports(&cluster, 3, "has a leader");
    for machine in [1, 2] {
        assert!(cluster.log_says(machine, "a seed belongs to another cluster", SOON));
    }
    // Without the flag, not even after a power cut, when they have no leader at first.
    cluster.kill(3);
    start_restored(&cluster, 3, "");
    cluster.kill(1);
    cluster.kill(2);
    cluster.node(1).start();
    cluster.node(2).start();
    reports(&cluster, 1, READY);
    reports(&cluster, 3, "has a leader");
}

#[test]
fn slow_silent_seeds_need_the_id_of_the_old_cluster() {
    let (cluster, id) = backed_up();
    cluster.kill_all();
    start_restored(&cluster, 1, "--supersede 0badc0de");
    reports(&cluster, 1, &format!("--supersede {id}"));

    cluster.kill(1);
    cluster.node(1).wipe();
    cluster.node(1).start();
    let bootstrap = format!(
        "cluster bootstrap --new-cluster {}",
        cluster.peer_address(1)
    );
    reports(&cluster, 1, "is empty");
    cluster
        .operate(&format!("{bootstrap} --timeout 2s"))
        .failed(69, "does not respond");
    cluster.succeeds(&format!("{bootstrap} --supersede {id}"));
    assert_eq!(cluster.status(1).unwrap()["ancestors"], json!([id]));
    cluster.node(2).start();
    is_superseded(&cluster, 2);
}

#[test]
fn restores_on_two_machines_wait_unless_one_names_the_other() {
    let (cluster, id) = backed_up();
    cluster.kill_all();
    let first = start_restored(&cluster, 1, &format!("--supersede {id}"));
    reports(&cluster, 1, READY);
    start_restored(&cluster, 2, &format!("--supersede {id}"));
    reports(&cluster, 2, "has a leader");

    cluster.kill(2);
    cluster.kill(1);
    start_restored(&cluster, 2, &format!("--supersede {id},{first}"));
    reports(&cluster, 2, READY);
    cluster.node(1).start();
    is_superseded(&cluster, 1);
}

#[test]
fn a_drill_at_a_seed_has_no_peers_and_no_api_keys() {
    let (cluster, id) = backed_up();
    cluster.kill(3);
    start_restored(&cluster, 3, "--drill");
    reports(&cluster, 3, READY);
    assert_eq!(cluster.client(3).acquire(&json!({"key": "k"})).status, 401);
    let status = cluster.admin(3, "GET", "/admin/cluster", &json!({}));
    assert_ne!(status.text("clusterId"), id);
    assert_eq!(status.json().get("ancestors"), None);
    assert!(std::net::TcpStream::connect(cluster.peer_address(3)).is_err());
    assert_eq!(cluster.id(cluster.leader_among(&[1, 2])), id);
}

#[test]
fn lost_disks_that_return_do_not_start() {
    let (cluster, _) = backed_up();
    cluster.kill_all();
    let lost = cluster.dir().join("lost");
    fs::rename(&cluster.node(2).data_dir, &lost).unwrap();
    cluster.node(3).wipe();
    cluster.node(2).start();
    cluster.node(3).start();
    start_restored(&cluster, 1, "");
    reports(&cluster, 1, READY);

    cluster.kill(2);
    cluster.node(2).wipe();
    fs::rename(&lost, &cluster.node(2).data_dir).unwrap();
    cluster.node(2).start();
    is_superseded(&cluster, 2);
}

#[test]
fn members_that_are_no_seeds_are_asked_too() {
    let (cluster, _) = backed_up();
    cluster.kill(3);
    cluster.leader_among(&[1, 2]);
    assert!(restore(&cluster, 3, "").status.success());
    let mut alone = evermind();
    alone.env("EVERMIND_SEEDS", cluster.peer_address(3).to_string());
    cluster.node(3).start_as(alone);
    reports(&cluster, 3, "has a leader");
}

#[test]
fn a_recovery_that_waits_can_be_repeated_as_its_hint_says() {
    let (cluster, id) = backed_up();
    cluster.kill_all();
    let recover = format!(
        "cluster recover --accept-data-loss --data-dir {}",
        cluster.node(1).data_dir.display()
    );
    let flag = format!("--supersede {id}");
    for (flag, expected) in [("", flag.as_str()), (&flag, READY)] {
        cluster.succeeds(&format!("{recover} {flag}"));
        cluster.node(1).start();
        reports(&cluster, 1, expected);
        cluster.kill(1);
    }
}
