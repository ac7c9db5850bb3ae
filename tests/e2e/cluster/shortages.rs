//! Faults of the machines that lose no data, and so must stop no node.

use std::fs;
use std::time::Duration;

use crate::harness::cluster::NODES;
use crate::harness::cluster::held_lock::HeldLock;
use crate::harness::machine_faults::{self, MachineFault, MachineFaults};
use crate::harness::{TestCluster, until};

const SOON: Duration = Duration::from_mins(2);

/// Returns a cluster, and the switches for the faults of its three machines.
fn start(arguments: &[&str]) -> (TestCluster, [MachineFaults; 3]) {
    let cluster = TestCluster::prepare_with(arguments);
    let library = machine_faults::compile(cluster.dir());
    let machines = NODES.map(|id| {
        let faults = MachineFaults::new(&library, &cluster.node(id).data_dir);
        cluster.node(id).start_as(faults.evermind());
        faults
    });
    cluster.bootstrap();
    (cluster, machines)
}

fn is_stalled(cluster: &TestCluster, id: u64) -> bool {
    cluster
        .status(id)
        .is_some_and(|status| status["diskStalled"] == true)
}

fn set_all(machines: &[MachineFaults], fault: MachineFault) {
    for machine in machines {
        machine.set(fault);
    }
}

#[test]
fn slow_nodes_that_can_start_no_thread_serve_take_snapshots_and_stop_cleanly() {
    let (cluster, machines) = start(&["--log-bytes-kept", "20000"]);
    let mut held = HeldLock::acquire(&cluster, 1);
    set_all(&machines, MachineFault::NoThreads);
    for id in NODES {
        let node = cluster.node(id);
        fs::remove_dir_all(node.data_dir.join("snapshot")).unwrap();
        until("the node has a snapshot", SOON, || {
            assert!(cluster.client(id).grow_log());
            node.snapshot("built")
        });
    }
    held.assert_held(&cluster, &NODES);
    assert!(cluster.terminate(1, SOON).unwrap().success());
}

#[test]
fn slow_writes_wait_while_no_node_can_add_a_segment_to_its_log() {
    let (cluster, machines) = start(&["--log-bytes-kept", "20000"]);
    let mut held = HeldLock::acquire(&cluster, 1);
    for fault in [MachineFault::FewDescriptors(0), MachineFault::Quota(0)] {
        // Without the spare segment, the log is used up twice as soon.
        for id in NODES {
            let _ = fs::remove_file(cluster.node(id).data_dir.join("wal/spare.tmp"));
        }
        set_all(&machines, fault);
        let client = cluster.client(cluster.leader());
        until("the log is used up", SOON, || {
            (!client.grow_log()).then_some(())
        });
        let stalled = |id| is_stalled(&cluster, id);
        until("the leader has stepped down", SOON, || {
            NODES.into_iter().any(stalled).then_some(())
        });
        assert_eq!(cluster.running(), NODES, "{fault:?}");
        set_all(&machines, MachineFault::None);
        cluster.succeeds("cluster wait");
        held.assert_held(&cluster, &NODES);
    }
}

#[test]
fn slow_a_leader_whose_reads_hang_steps_down_and_is_named() {
    let (cluster, machines) = start(&[]);
    let leader = cluster.leader();
    let late = cluster.followers()[0];
    cluster.kill(late);
    // More than the leader keeps in memory.
    for _ in 0..60 {
        assert!(cluster.client(leader).grow_log());
    }
    machines[usize::try_from(leader).unwrap() - 1].set(MachineFault::HungReads);
    cluster.restart(late);
    let findings = cluster.operate("doctor").stdout;
    assert!(
        findings.contains(&format!("the disk of node {leader} is stalled")),
        "{findings}"
    );
    assert!(
        !findings.contains(&format!("(node {late}) runs")),
        "{findings}"
    );
}

#[test]
fn slow_followers_whose_reads_hang_still_elect_a_leader() {
    let (cluster, machines) = start(&["--log-bytes-kept", "20000"]);
    let mut held = HeldLock::acquire(&cluster, 1);
    let leader = cluster.leader();
    let followers = cluster.followers();
    for id in &followers {
        machines[usize::try_from(*id).unwrap() - 1].set(MachineFault::HungReads);
    }
    // A node reads each new snapshot back.
    assert!(cluster.client(leader).grow_log());
    for id in &followers {
        until("the read hangs", SOON, || {
            is_stalled(&cluster, *id).then_some(())
        });
    }
    // They still store entries and vote.
    cluster.succeeds("cluster");
    let term = |id| cluster.status(id).unwrap()["term"].as_u64().unwrap();
    let term_before = term(leader);
    cluster.kill(leader);
    cluster.leader_among(&followers);
    held.assert_held(&cluster, &followers);
    // Neither makes way for the other.
    let elections = term(followers[0]) - term_before;
    assert!(elections < 10, "{elections} elections");
}

#[test]
fn slow_a_node_that_cannot_record_a_restart_is_no_part_of_a_safe_majority() {
    let (cluster, machines) = start(&[]);
    let leader = cluster.name(cluster.leader());
    let [short, restarted] = cluster.followers()[..] else {
        unreachable!()
    };
    let machine = &machines[usize::try_from(short).unwrap() - 1];
    machine.set(MachineFault::FewDescriptors(0));
    // It reaches the leader, but not the other follower.
    cluster.kill(restarted);
    cluster.restart(restarted);
    let ok_to_stop = format!("cluster ok-to-stop {leader}");
    cluster
        .operate(&ok_to_stop)
        .failed(69, &format!("(node {short}) (disk stalled)"));
    HeldLock::acquire(&cluster, short).assert_held(&cluster, &NODES);
    machine.set(MachineFault::None);
    cluster.succeeds(&format!("{ok_to_stop} --wait 1m"));
}
