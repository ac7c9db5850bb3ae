//! Applications keep working while each node stops on SIGTERM and starts again.

use std::io::ErrorKind;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use evermind_client::{AcquireRequest, Client, Wait};
use serde_json::json;

use crate::harness::http::{Connection, Request};
use crate::harness::load::StopAtEnd;
use crate::harness::{TestCluster, until};
use crate::permit::Permit;

const EXIT_TIMEOUT: Duration = Duration::from_secs(10);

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
    let _permit = Permit::acquire();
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
            let status = cluster.terminate(id, EXIT_TIMEOUT);
            assert!(status.is_some_and(|status| status.success()), "node {id}");
            cluster.restart(id);
        }
        drop(stop);
        let ends = clients.into_iter().map(|client| client.join().unwrap());
        ends.filter_map(Result::err).collect()
    });
    assert_eq!(failures, [""; 0]);
}
