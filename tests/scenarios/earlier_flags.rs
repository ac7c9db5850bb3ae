//! A cluster with the deprecated flags moves to seeds, as `docs/operate/upgrade.md` describes.

use std::ffi::OsString;
use std::fs;
use std::process::Command;

use evermind_harness::cluster::deprecated::deprecated_arguments;
use evermind_harness::cluster::held_lock::HeldLock;
use evermind_harness::cluster::{NODES, Secrets, Serve, remove_flag};
use evermind_harness::process::{NodeProcess, evermind, stripped};
use evermind_harness::{TestCluster, until};

use crate::load::under_load;
use crate::operator::{STEP_WITHIN, await_healthy, await_replaced, stop, stop_as};

/// Release 0.1.0 has no TLS.
#[test]
fn a_cluster_of_the_oldest_release() {
    let oldest = std::env::var_os("EVERMIND_OLDEST");
    let oldest = oldest.expect("EVERMIND_OLDEST must name the binary of release 0.1.0");
    adopt_seeds(|| stripped(Command::new(&oldest)), false);
}

/// The replacement of node 3 keeps the certificate that names the id 3.
#[test]
fn a_cluster_whose_certificates_have_node_ids() {
    adopt_seeds(evermind, true);
}

fn adopt_seeds(old_binary: impl Fn() -> Command, has_tls: bool) {
    let cluster = prepare(has_tls);
    let old = NODES.map(|id| node(&cluster, id, old_arguments(&cluster, id, has_tls)));
    for node in &old {
        node.start_as(old_binary());
    }
    for id in NODES {
        until("the node has a leader", STEP_WITHIN, || {
            cluster.status(id)?["leader"].as_u64()
        });
    }
    let mut held = HeldLock::acquire(&cluster, 1);
    let seeds = NODES.map(|id| cluster.name(id)).join(",");
    let new = NODES.map(|id| node(&cluster, id, with_seeds(&old[index(id)].arguments, &seeds)));
    under_load(&cluster, 3, |load| {
        for node in &old {
            // Members have no names before `cluster upgrade`.
            stop_as(&cluster, node, &node.id.to_string());
            node.start();
        }
        cluster.succeeds("cluster wait --timeout 100s");
        cluster.succeeds("cluster upgrade");
        await_healthy(&cluster, &NODES);
        for (old, new) in old.iter().zip(&new) {
            stop(&cluster, old);
            new.start();
        }
        assert_eq!(
            cluster.succeeds("cluster bootstrap --json").json()["created"],
            false
        );
        // A bootstrap after the loss of all disks needs the members.
        let context = fs::read_to_string(cluster.dir().join("contexts.toml")).unwrap();
        for id in NODES {
            assert!(context.contains(&cluster.peer_address(id).to_string()));
        }
        await_healthy(&cluster, &NODES);
        load.await_cycles();

        new[index(3)].wipe();
        new[index(3)].start();
        await_replaced(&cluster, 3, 3);
        await_healthy(&cluster, &NODES);
    });
    held.assert_held(&cluster, &NODES);
}

fn index(id: u64) -> usize {
    usize::try_from(id - 1).unwrap()
}

/// Returns machines with a loopback address each, and a context that `init` did not write.
fn prepare(has_tls: bool) -> TestCluster {
    let mut cluster = TestCluster::prepare_named(&[]);
    fs::remove_file(cluster.dir().join("contexts.toml")).unwrap();
    let secrets = Secrets::write(cluster.dir());
    (cluster.api_key, cluster.admin_token) = (secrets.api_key, secrets.admin_token);
    let dir = cluster.dir().display();
    let mut add = format!("context add old --api-key-file {dir}/api-key");
    if has_tls {
        let nodes = NODES.map(|id| format!("--node {id}={}", cluster.name(id)));
        cluster.succeeds(&format!("tls init --dir {dir}/tls {}", nodes.join(" ")));
        add = format!("{add} --ca-file {dir}/tls/ca.crt");
    }
    let scheme = if has_tls { "https" } else { "http" };
    let urls = NODES.map(|id| format!("{scheme}://{}", cluster.node(id).http));
    let urls = urls.join(",");
    cluster.succeeds(&format!(
        "{add} --admin-token-file {dir}/admin-token --url {urls}"
    ));
    cluster
}

fn node(cluster: &TestCluster, id: u64, arguments: Vec<OsString>) -> NodeProcess {
    let machine = cluster.node(id);
    let (data_dir, log) = (machine.data_dir.clone(), machine.log.clone());
    NodeProcess::new(id, machine.http, data_dir, log, arguments)
}

fn old_arguments(cluster: &TestCluster, id: u64, has_tls: bool) -> Vec<OsString> {
    let members = NODES.map(|id| cluster.peer_address(id).to_string());
    let mut arguments = deprecated_arguments(&Serve {
        id,
        data_dir: &cluster.node(id).data_dir,
        http: cluster.node(id).http,
        peer: cluster.peer_address(id),
        members: &members.join(","),
        dir: cluster.dir(),
    });
    if has_tls {
        remove_flag(&mut arguments, "--advertise-http");
        for (flag, file) in [
            ("--tls-cert", format!("node-{id}.crt")),
            ("--tls-key", format!("node-{id}.key")),
            ("--tls-ca", "ca.crt".to_owned()),
        ] {
            arguments.extend([flag.into(), cluster.dir().join("tls").join(file).into()]);
        }
        // For the harness's own requests.
        arguments.push("--insecure-http".into());
    }
    arguments
}

fn with_seeds(old: &[OsString], seeds: &str) -> Vec<OsString> {
    let mut arguments = old.to_vec();
    arguments.retain(|argument| argument != "--found");
    remove_flag(&mut arguments, "--node-id");
    remove_flag(&mut arguments, "--initial-cluster");
    arguments.extend(["--seeds".into(), seeds.into()]);
    arguments
}
