//! Killing every node at once loses nothing that was acknowledged: grants keep their tokens and
//! remaining leases, later tokens are higher, and the queue keeps its order.

use std::time::Duration;

use serde_json::json;

use crate::harness::history::History;
use crate::harness::http::Answer;
use crate::harness::load::under_load;
use crate::harness::{Caller, TestCluster, until};

/// Two clock readings in whole milliseconds, and 1 ms of drift within a minute.
const ROUNDING: Duration = Duration::from_millis(3);

struct Kept {
    key: String,
    uuid: String,
    answer: Answer,
    lease: Duration,
}

#[test]
fn every_grant_survives_a_crash_of_all_nodes_under_load() {
    let cluster = TestCluster::start();
    let history = History::default();
    let mut kept = Vec::new();
    let ((), report) = under_load(&cluster, 8, &history, |load| {
        load.await_cycles(200);
        for n in 0..60_u64 {
            let client = cluster.client(n % 3 + 1);
            let (key, uuid) = (format!("kept-{n}"), format!("keeper-{n}"));
            let lease = Duration::from_secs(60 + n);
            let answer = client.take(&key, &uuid, 60_000 + n * 1000);
            history.acquired(&answer);
            kept.push(Kept {
                key,
                uuid,
                answer,
                lease,
            });
        }
        cluster.kill_all();
        cluster.start_all();
        let cycles = load.cycles();
        until("the load continues", Duration::from_secs(30), || {
            (load.cycles() > cycles + 100).then_some(())
        });
    });
    assert!(report.failures.is_empty(), "{:#?}", report.failures);

    let mut caller = Caller::new(&cluster, 1, &history);
    for grant in &kept {
        let more = json!({"lease": 60_000, "retryAttempts": 0});
        let again = caller
            .acquire(&grant.key, &grant.uuid, &more)
            .expect("the cluster serves");
        assert_eq!(again.status, 200, "an acknowledged grant was lost: {again}");
        assert_eq!(
            again.token(),
            grant.answer.token(),
            "an acknowledged grant was lost: {again}"
        );
        let left = Duration::from_millis(again.number("expiresIn"));
        let real = again.returned.duration_since(grant.answer.invoked);
        let least = grant.lease.saturating_sub(real).saturating_sub(ROUNDING);
        assert!(
            left >= least,
            "{left:?} are left of {:?} after {real:?}",
            grant.lease
        );
        assert!(
            left <= grant.lease,
            "{left:?} are left of {:?}",
            grant.lease
        );
    }
    let new = caller
        .acquire("after", "after", &json!({}))
        .expect("the cluster serves");
    let highest = kept.iter().map(|grant| grant.answer.token()).max().unwrap();
    assert!(new.token() > highest);
    history.assert_safe();
}

#[test]
fn slow_cluster_time_stops_while_no_node_runs() {
    let cluster = TestCluster::start();
    let taken = cluster.client(1).take("k", "u", 2500);
    cluster.kill_all();
    // The outage is longer than the lease.
    std::thread::sleep(Duration::from_secs(3));
    cluster.start_all();
    let again = cluster.client(2).take("k", "u", 2500);
    assert_eq!(
        again.token(),
        taken.token(),
        "the lease expired during the outage"
    );
    assert!(again.number("expiresIn") <= 2500);
    // The lease expires after the restart.
    until("the lease runs out", Duration::from_secs(10), || {
        (cluster.client(3).get("/v1/locks/k").status == 404).then_some(())
    });
}

/// Clients of the other nodes do not notice the loss of one node.
#[test]
fn slow_repeated_crashes_of_single_nodes_fail_no_operation() {
    let cluster = TestCluster::start();
    let history = History::default();
    let ((), report) = under_load(&cluster, 8, &history, |load| {
        for id in [1, 2, 3, 1, 2, 3] {
            load.await_cycles(50);
            cluster.kill(id);
            cluster.restart(id);
        }
    });
    println!("{} cycles, {} failovers", report.cycles, report.moves);
    assert!(report.failures.is_empty(), "{:#?}", report.failures);
    history.assert_safe();
}
