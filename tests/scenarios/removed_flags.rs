//! Clusters that release 0.2.0 formed with its removed flags keep their data. The steps follow
//! `docs/operate/upgrade.md`.

use std::fs;
use std::process::Command;

use evermind_harness::cluster::held_lock::HeldLock;
use evermind_harness::cluster::{NODES, Secrets};
use evermind_harness::command::{Running, run};
use evermind_harness::process::{NodeProcess, evermind, previous};
use evermind_harness::{TestCluster, until};
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::load::under_load;
use crate::operator::{STEP_WITHIN, await_healthy, await_replaced, stop};

#[test]
fn a_cluster_with_a_join_token_and_signed_certificates_moves_to_seeds() {
    let cluster = prepare();
    let old = start_with_flags(&cluster);
    let mut held = HeldLock::acquire(&cluster, 1);
    let seeds = format!("--seeds {}", NODES.map(|id| cluster.name(id)).join(","));
    let upgraded = NODES.map(|id| node_with_certificate(&cluster, id, &seeds));
    let with_ca = format!("{seeds} --config {}", cluster.node_file().display());
    let self_issued = NODES.map(|id| node(&cluster, id, &with_ca));
    let roll = |from: &[NodeProcess], to: &[NodeProcess]| {
        for (from, to) in from.iter().zip(to) {
            stop(&cluster, from);
            to.start();
        }
        cluster.succeeds("cluster wait --timeout 100s");
    };
    under_load(&cluster, 3, |load| {
        roll(&old, &upgraded);
        cluster.succeeds("cluster upgrade");
        let bootstrap = cluster.succeeds("cluster bootstrap --json").json();
        assert_eq!(bootstrap["created"], false);
        // A bootstrap after the loss of all disks needs the members.
        let context = fs::read_to_string(cluster.dir().join("contexts.toml")).unwrap();
        for id in NODES {
            assert!(context.contains(&cluster.peer_address(id).to_string()));
        }
        roll(&upgraded, &self_issued);
        load.await_cycles();

        self_issued[2].wipe();
        self_issued[2].start();
        await_replaced(&cluster, 3, 3);
        await_healthy(&cluster, &NODES);
    });
    held.assert_held(&cluster, &NODES);
}

/// The members share a host, and so have no names.
#[test]
fn a_directory_of_dev_starts_on_other_ports() {
    for flags in ["", "--tls", "--nodes 1"] {
        let dir = tempfile::tempdir().unwrap();
        let token_from = |mut dev: Command, line: &str| {
            dev.args(["dev", "--json", "--port", "0", "--data-dir"]);
            dev.arg(dir.path()).args(flags.split_whitespace());
            let mut dev = Running::start(dev);
            let ready: Value = serde_json::from_str(&dev.line(STEP_WITHIN).unwrap()).unwrap();
            let mut command = evermind();
            command.env("EVERMIND_BASE_URL", ready["endpoints"][0].as_str().unwrap());
            command.env("EVERMIND_API_KEY", ready["apiKey"].as_str().unwrap());
            let ca_file = dir.path().join("tls/ca.crt");
            if ca_file.exists() {
                command.env("EVERMIND_CA_FILE", ca_file);
            }
            command.args(line.split(' '));
            let token = run(command, STEP_WITHIN).json()["fencingToken"].as_u64();
            dev.signal(Signal::SIGTERM);
            assert!(dev.exit(STEP_WITHIN).is_some());
            token.unwrap()
        };
        let granted = token_from(previous(), "lock acquire k --lease 10m --json");
        assert_eq!(token_from(evermind(), "lock show k --json"), granted);
    }
}

/// Returns machines with the certificates of `tls init`, a node file that has only their CA, and a
/// context that `init` did not write.
fn prepare() -> TestCluster {
    let mut cluster = TestCluster::prepare_named(&[]);
    fs::remove_file(cluster.dir().join("contexts.toml")).unwrap();
    let secrets = Secrets::write(cluster.dir());
    cluster.api_key = secrets.api_key;
    cluster.admin_token = secrets.admin_token;
    let dir = cluster.dir().display();
    let mut init = previous();
    init.args(["tls", "init", "--dir"]).arg(cluster.dir());
    init.args(NODES.map(|id| format!("--node={id}={}", cluster.name(id))));
    assert!(run(init, STEP_WITHIN).status.success());
    let pem = |file| json!(fs::read_to_string(cluster.dir().join(file)).unwrap());
    let settings = format!("ca-cert = {}\nca-key = {}", pem("ca.crt"), pem("ca.key"));
    fs::write(cluster.node_file(), settings).unwrap();
    let urls = cluster.urls().replace("http:", "https:");
    cluster.succeeds(&format!(
        "context add old --url {urls} --ca-file {dir}/ca.crt --api-key-file {dir}/api-key \
         --admin-token-file {dir}/admin-token"
    ));
    cluster
}

/// Starts two initial members, and a third node that joins with a token.
fn start_with_flags(cluster: &TestCluster) -> [NodeProcess; 3] {
    let start = |id, flags: String| {
        let node = node_with_certificate(cluster, id, &flags);
        node.start_as(previous());
        node
    };
    let member = cluster.peer_address(1);
    let initial = format!("--initial-cluster 1={member},2={}", cluster.peer_address(2));
    let first = start(1, format!("--node-id 1 {initial} --found"));
    let second = start(2, format!("--node-id 2 {initial}"));
    until("there is a leader", STEP_WITHIN, || {
        cluster.status(1)?["leader"].as_u64()
    });
    let created = cluster.admin(1, "POST", "/admin/cluster/tokens", &json!({}));
    let token = created.text("token");
    let third = start(3, format!("--join {member} --join-token {token}"));
    await_healthy(cluster, &NODES);
    [first, second, third]
}

fn node_with_certificate(cluster: &TestCluster, id: u64, flags: &str) -> NodeProcess {
    let dir = cluster.dir().display();
    let own = format!("--tls-cert {dir}/node-{id}.crt --tls-key {dir}/node-{id}.key");
    node(cluster, id, &format!("{flags} {own} --tls-ca {dir}/ca.crt"))
}

/// Returns a stopped node with `flags`. It accepts plain HTTP, for the harness's own requests.
fn node(cluster: &TestCluster, id: u64, flags: &str) -> NodeProcess {
    let machine = cluster.node(id);
    let http = machine.http;
    let peer = cluster.peer_address(id);
    let dir = cluster.dir().display();
    let line = format!(
        "serve {flags} --data-dir {dir}/node-{id} --listen {http} --peer-listen {peer} \
         --cluster-secret-file {dir}/cluster-secret --admin-token-file {dir}/admin-token \
         --bootstrap-api-key-file {dir}/api-key --insecure-http"
    );
    let arguments = line.split(' ').map(Into::into).collect();
    NodeProcess::new(
        id,
        http,
        machine.data_dir.clone(),
        machine.log.clone(),
        arguments,
    )
}
