//! A graceful shutdown on SIGTERM: the node transfers leadership, finishes open requests, and exits
//! within 10 s with code 0. Clients that follow the contract see no errors.

use std::io::ErrorKind;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use evermind_client::{AcquireRequest, Client, Wait};
use serde_json::json;

use crate::harness::history::History;
use crate::harness::http::{Connection, Request};
use crate::harness::load::{StopAtEnd, under_load};
use crate::harness::waiter::{Waiter, minute_long};
use crate::harness::{TestCluster, until};

const EXIT_WITHIN: Duration = Duration::from_secs(10);

#[test]
fn a_rolling_restart_under_load_fails_no_operation() {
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
            let status = cluster.terminate(id, EXIT_WITHIN);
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

#[derive(Default)]
struct Seen {
    stop: AtomicBool,
    cycles: AtomicU64,
}

impl Seen {
    fn cycle(&self) -> bool {
        self.cycles.fetch_add(1, Ordering::Relaxed);
        !self.stop.load(Ordering::Relaxed)
    }
}

/// An application that uses the Rust client. Two of them share each lock.
fn library_client(cluster: &TestCluster, number: u64, seen: &Seen) -> Result<(), String> {
    let urls = cluster.urls();
    let client = Client::new(urls.split(','), &cluster.api_key)
        .unwrap()
        .patient();
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build().unwrap();
    let key = format!("shared-{}", number / 2);
    let request = AcquireRequest::new(&key, Duration::from_secs(20))
        .with_wait(Wait::lasting(Duration::from_secs(20)));
    runtime.block_on(async {
        while seen.cycle() {
            let grant = client.acquire(&request).await;
            let grant = grant.map_err(|error| format!("acquire: {error}"))?;
            let uuid = grant.value.config.uuid;
            let extended = client.extend(&key, &uuid, 1_000).await;
            extended.map_err(|error| format!("extend: {error}"))?;
            let released = client.release(&key, &uuid).await;
            released.map_err(|error| format!("release: {error}"))?;
        }
        Ok(())
    })
}

/// An application with a plain HTTP client and a persistent connection to one node. It can retry
/// only if nothing was sent, or if the response reports that nothing was done.
fn plain_client(cluster: &TestCluster, number: u64, seen: &Seen) -> Result<(), String> {
    let node = number % 3 + 1;
    let uuid = format!("plain-{number}");
    let bodies = [
        ("/lock/acquire", json!({"key": uuid, "uuid": uuid})),
        ("/lock/release", json!({"key": uuid, "uuid": uuid})),
    ];
    let mut connection = None;
    while seen.cycle() {
        for (path, body) in &bodies {
            let request = Request::json(*path, body).bearer(&cluster.api_key);
            loop {
                let mut open = match connection.take() {
                    Some(open) => open,
                    None => match Connection::open(cluster.node(node).http) {
                        Ok(open) => open,
                        Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
                            thread::sleep(Duration::from_millis(10));
                            continue;
                        }
                        Err(error) => return Err(format!("node {node}, connecting: {error}")),
                    },
                };
                let answer = open.call(&request, Duration::from_secs(20));
                let answer = answer.map_err(|error| format!("node {node}, {path}: {error}"))?;
                if answer.header("connection") != Some("close") {
                    connection = Some(open);
                }
                match answer.status {
                    200 => break,
                    503 => thread::sleep(Duration::from_millis(10)),
                    _ => return Err(format!("node {node}, {path}: {answer}")),
                }
            }
        }
    }
    Ok(())
}

#[test]
fn applications_do_not_notice_a_rolling_restart() {
    let cluster = TestCluster::start();
    let seen = Seen::default();
    let failures: Vec<String> = thread::scope(|scope| {
        let (cluster, seen) = (&cluster, &seen);
        let mut clients = Vec::new();
        for number in 0..4 {
            clients.push(scope.spawn(move || library_client(cluster, number, seen)));
        }
        for number in 0..6 {
            clients.push(scope.spawn(move || plain_client(cluster, number, seen)));
        }
        let stop = StopAtEnd(&seen.stop);
        for id in [1, 2, 3] {
            let cycles = seen.cycles.load(Ordering::Relaxed);
            until("the clients work", Duration::from_secs(20), || {
                (seen.cycles.load(Ordering::Relaxed) > cycles + 20).then_some(())
            });
            let status = cluster.terminate(id, EXIT_WITHIN);
            assert!(status.is_some_and(|status| status.success()), "node {id}");
            cluster.restart(id);
        }
        drop(stop);
        let ends = clients.into_iter().map(|client| client.join().unwrap());
        ends.filter_map(Result::err).collect()
    });
    assert_eq!(failures, [""; 0]);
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
        .terminate(leader, EXIT_WITHIN)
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
    if let Ok(answer) = waiter.try_answer(EXIT_WITHIN) {
        assert_eq!(answer.status, 503, "{answer}");
    }
    let back = Waiter::send(&cluster.client(stays), &minute_long("k", "w"));
    let status = cluster
        .node(stopping)
        .exit(EXIT_WITHIN)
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
