//! After a crash of the leader, a new grant takes less than 1.5 s (the median of five crashes). No
//! acknowledged grant is lost, tokens only increase, and there are never two holders.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;

use crate::harness::client::Client;
use crate::harness::history::{History, Reply};
use crate::harness::load::under_load;
use crate::harness::waiter::Waiter;
use crate::harness::{Caller, TestCluster, until};

const CLIENTS: u64 = 16;
const ROUNDS: usize = 5;
/// For the median of [`ROUNDS`].
const FIRST_GRANT_LATENCY_MAX: Duration = Duration::from_millis(1500);

/// A grant with a lease that is longer than the test.
struct Kept {
    key: String,
    uuid: String,
    token: u64,
}

/// Acquires locks for ten minutes each, until the leader crashes.
fn hoard(client: &Client, round: usize, stop: &AtomicBool, history: &History) -> Vec<Kept> {
    let mut kept = Vec::new();
    while !stop.load(Ordering::Relaxed) {
        let (key, uuid) = (
            format!("kept-{round}-{}", kept.len()),
            uuid::Uuid::now_v7().to_string(),
        );
        let body = json!({"key": key, "uuid": uuid, "lease": 600_000, "retryAttempts": 0});
        let Ok(answer) = client.try_send(&client.request("/lock/acquire", &body)) else {
            break;
        };
        if answer.status != 200 {
            break;
        }
        history.acquired(&answer);
        kept.push(Kept {
            key,
            uuid,
            token: answer.token(),
        });
    }
    kept
}

#[test]
fn a_killed_leader_is_replaced_within_a_second_and_a_half() {
    let cluster = TestCluster::start();
    let history = History::default();
    let mut kept = Vec::new();
    let (mut took, report) = under_load(&cluster, CLIENTS, &history, |load| {
        (0..ROUNDS)
            .map(|round| {
                load.await_cycles(100);
                let (grant_after, hoarded) = kill_the_leader(&cluster, round, &history);
                kept.extend(hoarded);
                grant_after
            })
            .collect::<Vec<Duration>>()
    });
    println!("first new grant after kill -9 of the leader: {took:?}");
    println!(
        "{} cycles, {} failovers, {} kept grants",
        report.cycles,
        report.moves,
        kept.len()
    );

    assert!(report.failures.is_empty(), "{:#?}", report.failures);
    assert!(kept.len() >= ROUNDS, "the test has no grants to check");
    let mut caller = Caller::new(&cluster, cluster.leader(), &history);
    for grant in &kept {
        let more = json!({"lease": 600_000, "retryAttempts": 0});
        let again = caller
            .acquire(&grant.key, &grant.uuid, &more)
            .expect("the cluster serves");
        assert_eq!(again.status, 200, "an acknowledged grant was lost: {again}");
        assert_eq!(
            again.token(),
            grant.token,
            "an acknowledged grant was lost: {again}"
        );
    }
    history.assert_safe();
    took.sort_unstable();
    let median = took[ROUNDS / 2];
    println!("first new grant after kill -9 of the leader: median {median:?} of {took:?}");
    assert!(
        median < FIRST_GRANT_LATENCY_MAX,
        "median {median:?} of {took:?}"
    );
}

/// Kills the leader, and returns the time until the first grant to a request that was sent later.
fn kill_the_leader(
    cluster: &TestCluster,
    round: usize,
    history: &History,
) -> (Duration, Vec<Kept>) {
    let leader = cluster.leader();
    let stop = AtomicBool::new(false);
    let hoarder = cluster.client(leader);
    thread::scope(|scope| {
        let all_kept = scope.spawn(|| hoard(&hoarder, round, &stop, history));
        until("ten locks are held", Duration::from_secs(10), || {
            let grants = history.records();
            let prefix = format!("kept-{round}-");
            (grants.iter().filter(|r| r.key.starts_with(&prefix)).count() >= 10).then_some(())
        });
        cluster.kill(leader);
        let killed = Instant::now();
        stop.store(true, Ordering::Relaxed);
        let granted = until("a grant after the kill", Duration::from_secs(20), || {
            history.first_grant_asked_after(killed)
        });
        cluster.restart(leader);
        (granted.duration_since(killed), all_kept.join().unwrap())
    })
}

/// A client that waits at a surviving node gets a slow response, not an error.
#[test]
fn a_wait_survives_the_loss_of_the_leader() {
    let cluster = TestCluster::start();
    let leader = cluster.leader();
    let followers = cluster.followers();
    let holder = cluster.client(followers[0]);
    holder.take("k", "holder", 60_000);
    let waiters: Vec<_> = (1..)
        .zip(&followers)
        .map(|(place, id)| Waiter::join(&cluster.client(*id), "k", &format!("w-{place}"), place))
        .collect();
    cluster.kill(leader);
    let history = History::default();
    let mut caller = Caller::new(&cluster, followers[0], &history);
    caller
        .release("k", "holder")
        .expect("a new leader is found");
    for (place, waiter) in (1..).zip(waiters) {
        let granted = waiter.answer();
        assert_eq!(granted.status, 200, "{granted}");
        caller
            .release("k", &format!("w-{place}"))
            .expect("released");
    }
    let unknown = history
        .records()
        .iter()
        .filter(|r| r.reply == Reply::Unknown)
        .count();
    assert_eq!(
        unknown, 0,
        "the node forwards the operations to the new leader"
    );
}
