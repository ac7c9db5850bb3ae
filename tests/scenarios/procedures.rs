//! Routine operations under load. Every node always runs the same command.

use std::fs;

use evermind_harness::cluster::held_lock::HeldLock;
use evermind_harness::cluster::{NODES, SPARES};
use evermind_harness::holders::Holders;
use evermind_harness::process::evermind;
use evermind_harness::{TestCluster, until};

use crate::load::{Load, under_load};
use crate::operator::{
    STEP_TIMEOUT, await_healthy, await_replaced, id_of, leader, restart, start_previous, stop,
};

const FIVE: [u64; 5] = [1, 2, 3, 4, 5];

/// Runs `procedure` under load. Afterwards the cluster is healthy, and no lock was lost.
fn seamless(cluster: &TestCluster, machines: &[u64], procedure: impl FnOnce(&Load)) {
    let mut held = HeldLock::acquire(cluster, 1);
    let holders = Holders::start(|| cluster.operator(&[]));
    under_load(cluster, machines.len() as u64, |load| {
        procedure(load);
        await_healthy(cluster, machines);
    });
    holders.assert_kept();
    held.assert_held(cluster, machines);
}

#[test]
fn a_killed_leader_and_a_killed_follower() {
    let cluster = TestCluster::start_named();
    seamless(&cluster, &NODES, |load| {
        for offset in [0, 1] {
            let machine = (leader(&cluster) - 1 + offset) % 3 + 1;
            cluster.kill(machine);
            load.await_cycles();
            load.await_cycles();
            cluster.node(machine).start();
            await_healthy(&cluster, &NODES);
        }
    });
}

#[test]
fn a_wiped_disk() {
    let cluster = TestCluster::start_named();
    seamless(&cluster, &NODES, |_| {
        let machine = leader(&cluster);
        let id = id_of(&cluster, machine);
        cluster.node(machine).wipe();
        cluster.node(machine).start();
        await_replaced(&cluster, machine, id);
    });
}

/// From the earlier binary, in `EVERMIND_PREVIOUS`, to this build.
#[test]
fn a_rolling_upgrade() {
    let cluster = TestCluster::prepare_named(&[]);
    start_previous(&cluster);
    seamless(&cluster, &NODES, |_| {
        for machine in NODES {
            restart(&cluster, cluster.node(machine), evermind());
        }
        await_healthy(&cluster, &NODES);
        cluster.succeeds("cluster upgrade");
    });
}

/// 3 → 5 → 3 → 5 on kept volumes. A node that is removed leads just before.
fn scale(stops_before_removal: bool) {
    let cluster = TestCluster::start_named();
    let [d, e] = SPARES.map(|machine| cluster.name(machine));
    let start_spares = || SPARES.map(|machine| cluster.node(machine).start());
    seamless(&cluster, &FIVE, |load| {
        start_spares();
        cluster.succeeds(&format!("cluster add {d} {e}"));
        await_healthy(&cluster, &FIVE);
        let ids = SPARES.map(|machine| id_of(&cluster, machine));
        // New connections, so that the new nodes have clients too.
        load.reconnect(&cluster.succeeds("context ca").stdout);
        cluster.succeeds(&format!("cluster transfer-leader {d}"));
        if stops_before_removal {
            for machine in SPARES {
                stop(&cluster, cluster.node(machine));
            }
        }
        for name in [&d, &e] {
            cluster.succeeds(&format!("cluster remove {name}"));
        }
        await_healthy(&cluster, &NODES);
        load.await_cycles();

        cluster.succeeds(&format!("cluster add {d} {e} --no-wait"));
        if stops_before_removal {
            start_spares();
        }
        for (machine, id) in SPARES.into_iter().zip(ids) {
            await_replaced(&cluster, machine, id);
        }
    });
}

#[test]
fn scaling_while_the_removed_nodes_run() {
    scale(false);
}

#[test]
fn scaling_while_the_removed_nodes_are_stopped() {
    scale(true);
}

#[test]
fn certificates_that_renew_themselves() {
    let cluster = TestCluster::prepare_named(&["--certificate-lifetime", "9s"]);
    cluster.start_and_bootstrap();
    let ca = cluster.succeeds("context ca").stdout;
    let issued = || {
        let count = |machine| {
            cluster
                .node(machine)
                .log_text()
                .matches("issued a new TLS")
                .count()
        };
        NODES.map(count).into_iter().min().unwrap()
    };
    seamless(&cluster, &NODES, |load| {
        // A node renews after a third of the lifetime, so the first certificates expire meanwhile.
        for _ in 0..6 {
            let before = issued();
            until("every node renews its certificate", STEP_TIMEOUT, || {
                (issued() > before).then_some(())
            });
            load.reconnect(&ca);
        }
        // The peers verify the newest certificates too.
        restart(&cluster, cluster.node(leader(&cluster)), evermind());
    });
}

#[test]
fn a_new_ca_and_secret() {
    let cluster = TestCluster::start_named();
    let ca = || cluster.succeeds("context ca").stdout;
    let old_ca = ca();
    let rotate = format!("tls rotate --config {}", cluster.node_file().display());
    seamless(&cluster, &NODES, |load| {
        for round in 1..=3 {
            cluster.succeeds(&rotate);
            for machine in NODES {
                restart(&cluster, cluster.node(machine), evermind());
            }
            if round != 2 {
                load.reconnect(&ca());
            }
        }
    });
    assert!(!ca().contains(old_ca.trim()));
    let old_file = cluster.dir().join("old-ca.crt");
    fs::write(&old_file, old_ca).unwrap();
    let distrusted = cluster.operate(&format!("lock list --ca-file {}", old_file.display()));
    assert!(!distrusted.status.success(), "{distrusted:?}");
    assert!(distrusted.stderr.contains("certificate"), "{distrusted:?}");
}

/// Only the ports change: on one machine, a node could not tell which of the new hosts it is.
#[test]
fn all_peer_addresses_change_at_once() {
    let cluster = TestCluster::start_named();
    seamless(&cluster, &NODES, |_| {
        let mut file = fs::read_to_string(cluster.node_file()).unwrap();
        for name in NODES.map(|machine| cluster.name(machine)) {
            file = file.replace(&format!("\"{name}\""), &format!("\"{name}:7611\""));
        }
        fs::write(cluster.node_file(), file).unwrap();
        cluster.kill_all();
        cluster.start_all();
    });
    let table = cluster.succeeds("cluster").stdout;
    assert_eq!(table.matches(":7611").count(), 3, "{table}");
}
