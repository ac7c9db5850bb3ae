//! A node can reach the leader, but the leader cannot reach it. Clients that wait at this node do
//! not block others, and the locks of those that disconnect are released.

use std::time::{Duration, Instant};

use crate::harness::relay::Relay;
use crate::harness::waiter::{Waiter, minute_long};
use crate::harness::{TestCluster, until};

const SOON: Duration = Duration::from_secs(15);
/// The other nodes reach this one through a relay. It never becomes the leader.
const BEHIND: u64 = 3;

fn start() -> (TestCluster, Relay) {
    let cluster = TestCluster::prepare_with(&["--leader-preference", "0"]);
    let inner = format!("127.0.0.1:{}", cluster.spare_port(0));
    let relay = Relay::start(cluster.peer_address(BEHIND), inner.parse().unwrap());
    for id in [1, 2] {
        cluster.node(id).start_with("--leader-preference", "50");
    }
    cluster.node(BEHIND).start_with("--peer-listen", &inner);
    cluster.bootstrap();
    // The node that bootstraps the cluster is its first leader.
    assert_ne!(cluster.leader(), BEHIND);
    (cluster, relay)
}

fn await_cut_off(cluster: &TestCluster) {
    until("the node is not ready", SOON, || {
        (cluster.client(BEHIND).get("/readyz").status != 200).then_some(())
    });
}

#[test]
fn slow_a_waiter_at_an_unreachable_node_is_skipped_until_the_node_is_back() {
    let (cluster, relay) = start();
    let leader = cluster.client(cluster.leader());
    leader.take("k", "holder", 60_000);
    let cut_off = Waiter::join(&cluster.client(BEHIND), "k", "cut-off", 1).in_background();
    let next = Waiter::join(&leader, "k", "next", 2);
    relay.cut();
    until("its client is skipped", SOON, || {
        (leader.waiting("k") == Some(1)).then_some(())
    });
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(4) {
        assert_eq!(leader.waiting("k"), Some(1), "it returned to the queue");
        std::thread::sleep(Duration::from_millis(50));
    }
    assert_eq!(leader.release("k", "holder").status, 200);
    let next = next.answer();
    assert_eq!(next.status, 200, "{next}");

    relay.heal();
    until("it waits again", SOON, || {
        (leader.waiting("k") == Some(1)).then_some(())
    });
    assert_eq!(leader.release("k", "next").status, 200);
    let granted = cut_off.join().unwrap();
    assert_eq!(granted.status, 200, "{granted}");
}

#[test]
fn a_disconnect_at_an_unreachable_node_releases_its_grants() {
    let (cluster, relay) = start();
    let leader = cluster.client(cluster.leader());
    leader.take("k", "holder", 60_000);
    let queued = Waiter::join(&cluster.client(BEHIND), "k", "cut-off", 1);
    let next = Waiter::join(&leader, "k", "next", 2);
    relay.cut();
    // The client is granted both locks, but the node does not learn it.
    assert_eq!(leader.release("k", "holder").status, 200);
    let new = Waiter::send(&cluster.client(BEHIND), &minute_long("new", "cut-off"));
    until("both are granted", SOON, || {
        let is_held = leader.get("/v1/locks/new").status == 200;
        (is_held && leader.waiting("k") == Some(1)).then_some(())
    });
    await_cut_off(&cluster);
    assert_eq!(leader.get("/v1/locks/new").status, 200);
    queued.disconnect();
    new.disconnect();
    let next = next.answer();
    assert_eq!(next.status, 200, "{next}");
    let waited = next.number("waited");
    assert!(waited < 30_000, "it had to wait for the lease: {next}");
    until("the lock is released", SOON, || {
        (leader.get("/v1/locks/new").status == 404).then_some(())
    });
    relay.heal();
    cluster.await_ready();
}
