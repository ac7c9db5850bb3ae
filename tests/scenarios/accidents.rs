//! Accidents that must grant no lock twice and lower no token, and that outlast the 30 s after
//! which a silent member can be replaced.

use std::thread;
use std::time::{Duration, Instant};

use evermind_harness::TestCluster;
use evermind_harness::cluster::NODES;
use evermind_harness::cluster::held_lock::HeldLock;
use evermind_harness::process::evermind;

use crate::operator::{await_healthy, id_of, leader};

/// A replacement would have finished by then: 30 s of silence, and 10 s until the new node votes.
const WATCH_FOR: Duration = Duration::from_secs(45);

fn watch(mut check: impl FnMut()) {
    let started = Instant::now();
    while started.elapsed() < WATCH_FOR {
        check();
        thread::sleep(Duration::from_millis(500));
    }
}

#[test]
fn two_wiped_disks_wait_for_a_recovery() {
    let cluster = TestCluster::start_named();
    let survivor = leader(&cluster);
    let mut held = HeldLock::acquire(&cluster, survivor);
    let wiped = NODES.into_iter().filter(|machine| *machine != survivor);
    wiped
        .clone()
        .for_each(|machine| cluster.node(machine).wipe());
    wiped
        .clone()
        .for_each(|machine| cluster.node(machine).start());
    // The two empty nodes would be a majority of a new cluster, with or without the survivor.
    let names: Vec<_> = wiped.clone().map(|machine| cluster.name(machine)).collect();
    let (members, url) = (names.join(" "), format!("https://{}:7600", names[0]));
    for more in [String::new(), format!("{members} --url {url}")] {
        cluster.operate(&format!(
            "cluster bootstrap --new-cluster --hold-off 0s --timeout 5s {more}"
        ));
    }
    watch(|| held.assert_not_granted(&cluster, &NODES));
    for machine in wiped {
        assert_eq!(
            cluster.client(machine).get("/v1/locks").code(),
            "no_cluster"
        );
    }

    let node = cluster.node(survivor);
    node.kill();
    let dir = node.data_dir.display();
    cluster.succeeds(&format!(
        "cluster recover --data-dir {dir} --accept-data-loss"
    ));
    node.start();
    await_healthy(&cluster, &NODES);
    held.assert_not_granted(&cluster, &NODES);
    cluster.succeeds("cluster end-hold-off");
    held.assert_held(&cluster, &NODES);
}

/// The member whose name is taken is down, so its place looks vacant.
#[test]
fn a_stray_machine_and_a_namesake_never_take_the_place_of_a_silent_member() {
    let cluster = TestCluster::start_named();
    let mut held = HeldLock::acquire(&cluster, 1);
    let (members, id) = (cluster.members(1), id_of(&cluster, 3));
    cluster.kill(3);
    cluster.node(4).start();
    let mut namesake = evermind();
    namesake.env("EVERMIND_NAME", cluster.name(3));
    namesake.env("EVERMIND_ADVERTISE_PEER", cluster.name(5));
    cluster.node(5).start_without("--name", namesake);
    watch(|| held.assert_not_granted(&cluster, &[1, 2, 4, 5]));
    for machine in [4, 5] {
        assert_eq!(
            cluster.client(machine).get("/v1/locks").code(),
            "no_cluster"
        );
    }
    assert_eq!(cluster.members(1), members);

    cluster.node(3).start();
    await_healthy(&cluster, &NODES);
    assert_eq!(id_of(&cluster, 3), id);
    held.assert_held(&cluster, &NODES);
}
