//! A graceful shutdown on SIGTERM: the node transfers leadership, finishes open requests, and exits
//! within 10 s with code 0. Clients that follow the contract see no errors.

use std::time::{Duration, Instant};

use crate::harness::TestCluster;
use crate::harness::history::History;
use crate::harness::load::under_load;
use crate::harness::waiter::{Waiter, minute_long};

const EXIT_TIMEOUT: Duration = Duration::from_secs(10);

#[test]
fn slow_a_rolling_restart_under_load_fails_no_operation() {
    let cluster = TestCluster::start();
    let history = History::default();
    let (exits, report) = under_load(&cluster, 8, &history, |load| {
        // The leader is restarted last, and twice, to test more than one transfer.
        let mut order = cluster.followers();
        order.push(cluster.leader());
        order.push(0);
        let mut exits = Vec::new();
        for id in order {
            load.await_cycles(100);
            let id = if id == 0 { cluster.leader() } else { id };
            let asked = Instant::now();
            let status = cluster.terminate(id, EXIT_TIMEOUT);
            let status = status.unwrap_or_else(|| panic!("node {id} runs 10 s after SIGTERM"));
            assert!(status.success(), "node {id} exited with {status}");
            exits.push((id, asked.elapsed()));
            cluster.restart(id);
        }
        exits
    });
    println!("SIGTERM to exit: {exits:?}");
    println!(
        "{} cycles at {:.0}/s, {} failovers",
        report.cycles,
        report.cycles_per_second(),
        report.moves
    );
    assert!(report.failures.is_empty(), "{:#?}", report.failures);
    history.assert_safe();
}

/// A transfer is much faster than the election after a crash.
#[test]
fn a_leader_transfers_leadership_before_it_stops() {
    let cluster = TestCluster::start();
    let leader = cluster.leader();
    let before = cluster.status(leader).expect("it runs")["term"]
        .as_u64()
        .expect("a term");
    let status = cluster
        .terminate(leader, EXIT_TIMEOUT)
        .expect("the process exits in time");
    assert!(status.success(), "{status}");
    let new = cluster.leader();
    assert_ne!(new, leader);
    let after = cluster.status(new).expect("it runs")["term"]
        .as_u64()
        .expect("a term");
    assert_eq!(after, before + 1, "one transfer, no contested election");
    assert_eq!(cluster.client(new).take("k", "u", 1000).status, 200);
}

/// A stopping node reports no outcome for its waiters. They fail over to another node.
#[test]
fn a_waiter_of_a_stopping_node_continues_elsewhere() {
    let cluster = TestCluster::start();
    let stopping = cluster.followers()[0];
    let stays = cluster.leader();
    cluster.client(stays).take("k", "holder", 60_000);
    let mut waiter = Waiter::join(&cluster.client(stopping), "k", "w", 1);
    let rival = Waiter::join(&cluster.client(stays), "k", "rival", 2);
    cluster
        .node(stopping)
        .signal(nix::sys::signal::Signal::SIGTERM);
    if let Ok(answer) = waiter.try_answer(EXIT_TIMEOUT) {
        assert_eq!(answer.status, 503, "{answer}");
    }
    let back = Waiter::send(&cluster.client(stays), &minute_long("k", "w"));
    let status = cluster
        .node(stopping)
        .exit(EXIT_TIMEOUT)
        .expect("the process exits in time");
    assert!(status.success(), "{status}");
    cluster.client(stays).settle();
    assert_eq!(cluster.client(stays).release("k", "holder").status, 200);
    let granted = back.answer();
    assert_eq!(granted.status, 200, "{granted}");
    assert_eq!(cluster.client(stays).release("k", "w").status, 200);
    assert!(
        rival.answer().token() > granted.token(),
        "the position was lost"
    );
}
