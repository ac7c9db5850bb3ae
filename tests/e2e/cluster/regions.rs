//! Multi-region clusters: high latency, and leader priorities.

use std::time::{Duration, Instant};

use crate::harness::cluster::NODES;
use crate::harness::history::History;
use crate::harness::load::under_load;
use crate::harness::relay::Relay;
use crate::harness::{TestCluster, until};

/// The leader hands over 30 s after it was elected, to a node that has kept up for 10 s.
const FAILBACK_TIMEOUT: Duration = Duration::from_secs(45);

#[test]
fn slow_the_preferred_leader_leads_again_soon_after_its_restart() {
    let cluster = TestCluster::prepare_with(&["--leader-preference", "0"]);
    let start_preferred = || cluster.node(1).start_with("--leader-preference", "90");
    start_preferred();
    cluster.node(2).start();
    cluster.node(3).start();
    cluster.bootstrap();
    assert_eq!(cluster.leader(), 1);

    let history = History::default();
    let (away, report) = under_load(&cluster, 8, &history, |_| {
        let status = cluster.terminate(1, Duration::from_secs(10));
        assert!(status.is_some_and(|status| status.success()), "{status:?}");
        assert_ne!(cluster.leader(), 1);
        start_preferred();
        cluster.await_ready();
        let returned = Instant::now();
        until("node 1 leads again", FAILBACK_TIMEOUT, || {
            (cluster.leader() == 1).then_some(())
        });
        returned.elapsed()
    });
    println!("the leadership returned after {away:?}");
    assert!(report.failures.is_empty(), "{:#?}", report.failures);
    history.assert_safe();
}

#[test]
fn slow_nodes_with_a_round_trip_of_150_ms_keep_a_leader_and_replace_a_lost_one() {
    let cluster = TestCluster::prepare_with(&[]);
    for (id, spare) in NODES.into_iter().zip(0..) {
        let inner = format!("127.0.0.1:{}", cluster.spare_port(spare));
        let each_way = Duration::from_millis(75);
        Relay::slow(cluster.peer_address(id), inner.parse().unwrap(), each_way);
        cluster.node(id).start_with("--peer-listen", &inner);
    }
    cluster.bootstrap();
    let leader = cluster.leader();
    let status = cluster.status(leader).unwrap();

    // Many heartbeats and grants later, no election has started.
    for round in 0..20 {
        let client = cluster.client(NODES[round % 3]);
        let key = format!("k{round}");
        client.take(&key, "u", 60_000);
        assert_eq!(client.release(&key, "u").status, 200);
    }
    assert_eq!(cluster.status(leader).unwrap()["term"], status["term"]);

    cluster.kill(leader);
    let next = cluster.leader();
    assert_ne!(next, leader);
    cluster.client(next).take("k", "u", 60_000);
}

/// Nodes with different election timeouts work together while an operator changes them.
#[test]
fn slow_a_rolling_restart_changes_the_election_timeout_under_load() {
    let cluster = TestCluster::start_with(&["--election-timeout", "1s"]);
    let history = History::default();
    let ((), report) = under_load(&cluster, 8, &history, |load| {
        for seconds in [3, 1] {
            for id in NODES {
                load.await_cycles(50);
                let status = cluster.terminate(id, Duration::from_secs(10));
                assert!(status.is_some_and(|status| status.success()), "{status:?}");
                let timeout = format!("{seconds}s");
                cluster.node(id).start_with("--election-timeout", &timeout);
                cluster.await_ready();
                assert_eq!(
                    cluster.status(id).unwrap()["electionTimeoutMs"],
                    seconds * 1_000
                );
            }
        }
    });
    assert!(report.failures.is_empty(), "{:#?}", report.failures);
    history.assert_safe();
}
