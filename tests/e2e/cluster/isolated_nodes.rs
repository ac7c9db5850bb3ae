//! A node that runs but cannot take part in the cluster reports this to clients and in its log. It
//! never grants a lock without telling the client.

use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;

use crate::harness::http::Answer;
use crate::harness::waiter::Waiter;
use crate::harness::{TestCluster, until};

const SOON: Duration = Duration::from_secs(15);

fn is_ready(cluster: &TestCluster, id: u64) -> bool {
    cluster.client(id).get("/readyz").status == 200
}

/// The node listens on another peer port, as after a changed port mapping. It can connect to the
/// leader, but the leader cannot connect to it.
#[test]
fn slow_a_node_that_the_leader_cannot_reach_is_not_ready() {
    let cluster = TestCluster::start();
    let deaf = cluster.followers()[0];
    assert!(cluster.terminate(deaf, SOON).is_some());
    let elsewhere = format!("127.0.0.1:{}", cluster.spare_port(0));
    cluster.node(deaf).start_with("--peer-listen", &elsewhere);
    let reason = "the leader cannot reach this node";
    assert!(
        cluster.log_says(deaf, reason, SOON),
        "the log has no reason"
    );
    assert!(!is_ready(&cluster, deaf));

    let body = json!({ "key": "k", "uuid": "u", "lease": 60_000, "retryAttempts": 0 });
    let refused = cluster.client(deaf).acquire(&body);
    assert_eq!(refused.status, 503, "{refused}");
    assert_eq!(refused.code(), "no_leader");
    let others: Vec<u64> = (1..=3).filter(|id| *id != deaf).collect();
    let leader = cluster.leader_among(&others);
    let free = cluster.client(leader).get("/v1/locks/k");
    assert_eq!(free.status, 404, "it was granted anyway: {free}");

    // With the expected port, the node serves.
    cluster.kill(deaf);
    cluster.restart(deaf);
    assert_eq!(cluster.client(deaf).acquire(&body).status, 200);
}

/// The cluster considers a suspended node dead and drops its waiters 3 s later, although their
/// connections stay open.
#[test]
fn slow_a_wait_continues_after_its_node_was_suspended() {
    let cluster = TestCluster::start();
    let frozen = cluster.followers()[0];
    continues_after_suspension(&cluster, frozen, cluster.leader());
}

#[test]
fn slow_a_wait_continues_after_the_leader_was_suspended() {
    let cluster = TestCluster::start();
    let other = cluster.followers()[0];
    continues_after_suspension(&cluster, cluster.leader(), other);
}

fn continues_after_suspension(cluster: &TestCluster, frozen: u64, leader: u64) {
    cluster.client(leader).take("k", "holder", 60_000);
    let waiter = Waiter::join(&cluster.client(frozen), "k", "w", 1).in_background();
    suspend(cluster, frozen, leader, || {});
    is_granted(cluster, leader, "k", waiter);
}

/// Suspends a node until its waiters for `k` are dropped.
fn suspend(cluster: &TestCluster, frozen: u64, leader: u64, meanwhile: impl FnOnce()) {
    cluster.pause(frozen);
    let began = Instant::now();
    meanwhile();
    let dropped = Duration::from_secs(20);
    until("its waiter is dropped", dropped, || {
        let gone = cluster.client(leader).waiting("k") == Some(0);
        // A detached waiter is not counted, but keeps its position for 3 s.
        (gone && began.elapsed() > Duration::from_secs(7)).then_some(())
    });
    cluster.resume(frozen);
}

/// Checks that the waiter returns to the queue and gets the lock.
fn is_granted(cluster: &TestCluster, leader: u64, key: &str, waiter: thread::JoinHandle<Answer>) {
    until("it waits again", SOON, || {
        (cluster.client(leader).waiting(key) == Some(1)).then_some(())
    });
    assert_eq!(cluster.client(leader).release(key, "holder").status, 200);
    let granted = waiter.join().unwrap();
    assert_eq!(granted.status, 200, "{granted}");
    // The attempts count as without the interruption: the first, and one per 500 ms. The node was
    // suspended for 7 s, but cluster time does not advance without a leader.
    let attempts = granted.number("lockAcquisitionAttempts");
    let attempts_max = 1 + granted.number("waited").div_ceil(500);
    assert!((12..=attempts_max).contains(&attempts), "{granted}");
    assert!(granted.number("waited") >= 5_500, "{granted}");
}

/// A regression test: the log entry that advances cluster time every second was mistaken for the
/// one that ends the next lease.
#[test]
fn slow_a_lease_ends_on_time_on_an_idle_cluster() {
    let cluster = TestCluster::start();
    let client = cluster.client(cluster.leader());
    let mut late = Vec::new();
    for lease in [1_100, 1_300, 1_500, 2_300, 2_500, 1_500] {
        client.take("k", &format!("holder-{lease}"), lease);
        let began = Instant::now();
        let waited = client.acquire(&json!({
            "key": "k", "uuid": format!("w-{}", late.len()), "lease": 1,
            "retryAttempts": 10, "retryDelay": 1000,
        }));
        assert_eq!(waited.status, 200, "{waited}");
        late.push(began.elapsed().saturating_sub(Duration::from_millis(lease)));
    }
    late.sort();
    // A busy machine may be late sometimes. With the bug, nearly every lease was.
    assert!(
        late[late.len() / 2] < Duration::from_millis(100),
        "{late:?}"
    );
}

/// As above, but the node missed so much that it gets a snapshot instead of log entries. A snapshot
/// does not contain the outcome of a wait, except for one with an idempotency key. Otherwise the
/// outcome is unknown, and a released wait must not return to the queue.
#[test]
fn slow_a_wait_continues_after_its_node_received_a_snapshot() {
    let cluster =
        TestCluster::start_with(&["--log-bytes-kept", "20000", "--log-entries-kept", "5"]);
    let (leader, frozen) = (cluster.leader(), cluster.followers()[0]);
    let (client, there) = (cluster.client(leader), cluster.client(frozen));
    for key in ["k", "released", "released-once"] {
        client.take(key, "holder", 60_000);
    }
    let waiting = Waiter::join_once(&there, "k", "w", "once", 1).in_background();
    let released = Waiter::join(&there, "released", "w", 1).in_background();
    let released_once = Waiter::join_once(&there, "released-once", "w", "twice", 1).in_background();
    suspend(&cluster, frozen, leader, || {
        for key in ["released", "released-once"] {
            assert_eq!(client.release(key, "w").status, 200);
        }
        for number in 0..200 {
            client.take(&format!("k-{number}"), "u", 60_000);
        }
    });
    is_granted(&cluster, leader, "k", waiting);
    let unknown = released.join().unwrap();
    assert_eq!(unknown.status, 504, "{unknown}");
    let known = released_once.join().unwrap();
    assert_eq!(known.status, 423, "{known}");
    for key in ["released", "released-once"] {
        assert_eq!(client.waiting(key), Some(0), "it returned to {key}");
    }

    let was_sent = cluster.node(frozen).snapshot("installed").is_some();
    assert!(was_sent, "the node got log entries instead of a snapshot");
}
