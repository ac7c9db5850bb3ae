//! The most expensive event streams that the limits allow must not delay other tenants.
//!
//! Their p99 must stay below 1 s. A debug build has few streams. The full size has 4 tenants with
//! 256 streams each on every node, and needs a release build:
//! `EVERMIND_FULL_SIZE=1 EVERMIND_BIN=target/release/evermind cargo nextest run --test e2e hostile_streams:: --no-capture`.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::os::fd::AsFd as _;
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use serde_json::json;

use crate::harness::TestCluster;
use crate::harness::client::Client;
use crate::harness::cluster::NODES;
use crate::harness::http::Request;
use crate::load::masses::{leaves_others_alone, sized};

/// One connection, which is replaced when its time is up.
struct Stream {
    socket: TcpStream,
    replace_at: Instant,
    has_response: bool,
}

/// The query of one stream of a tenant, and the time after which it reconnects.
fn query(number: usize, cursor: &str) -> (String, Duration) {
    let query = match number % 8 {
        // As many as a tenant may have in progress.
        0 if number < 128 => "snapshot=true".to_owned(),
        0 | 1 => format!("after={cursor}"),
        2 => format!("after={cursor}&types={}held", "error,".repeat(5_000)),
        3 => format!("after={cursor}&types=extended&wait=60000"),
        4 => format!("after={cursor}&prefix={}", "k".repeat(number)),
        5 => format!("after={cursor}&key={}", "x".repeat(number)),
        _ => String::new(),
    };
    let lifetime_ms = if number < 6 { 100 } else { 2_000 + 4 * number };
    (query, Duration::from_millis(lifetime_ms as u64))
}

/// Keeps one tenant's streams open at one node and reads them. Returns the number accepted.
fn watch(client: &Client, cursor: &Mutex<String>, end: Instant) -> usize {
    let open = |number| {
        let (query, lifetime) = query(number, &cursor.lock().unwrap());
        let request = Request::get(format!("/v1/events?{query}")).bearer(&client.api_key);
        let mut socket = TcpStream::connect(client.address).unwrap();
        socket.write_all(&request.bytes()).unwrap();
        socket.set_nonblocking(true).unwrap();
        Stream {
            socket,
            replace_at: Instant::now() + lifetime,
            has_response: false,
        }
    };
    let mut streams: Vec<_> = (0..sized(24, 256)).map(open).collect();
    let (mut bytes, mut accepted) = (vec![0; 1 << 20], 0);
    while Instant::now() < end {
        // Reading every idle socket would take CPU time from the nodes, which share this machine.
        let sockets = streams.iter().map(|stream| stream.socket.as_fd());
        let mut polled: Vec<_> = sockets
            .map(|fd| PollFd::new(fd, PollFlags::POLLIN))
            .collect();
        poll(&mut polled, PollTimeout::ZERO).unwrap();
        let is_readable: Vec<_> = polled.iter().map(|fd| fd.any() == Some(true)).collect();
        for (number, stream) in streams.iter_mut().enumerate() {
            if is_readable[number]
                && let Ok(1..) = stream.socket.read(&mut bytes)
            {
                accepted += usize::from(!stream.has_response && bytes.starts_with(b"HTTP/1.1 200"));
                stream.has_response = true;
            }
            if Instant::now() >= stream.replace_at {
                *stream = open(number);
            }
        }
        thread::sleep(Duration::from_millis(25));
    }
    accepted
}

/// Acquires 64 locks with the longest names that one request allows.
fn acquire_many(client: &Client, number: usize, lease_ms: u64) {
    let keys: Vec<_> = (0..64).map(|key| format!("{number:k>61}.{key}")).collect();
    let granted = client.acquire(&json!({ "keys": keys, "lease": lease_ms }));
    assert_eq!(granted.status, 200, "{granted}");
}

/// A cursor shortly after the oldest event of a node. Read as the operator, because the tenants
/// have used up the node's subscribers.
fn old_cursor(cluster: &TestCluster, node: u64) -> String {
    let get = |path: &str| cluster.admin(node, "GET", path, &json!(null));
    let newest = get("/admin/events?wait=0").text("cursor");
    let id = newest.split('-').next().unwrap();
    let index = |cursor: &str| -> u64 { cursor.split('-').nth(1).unwrap().parse().unwrap() };
    let first = get(&format!("/admin/events?wait=0&after={id}-0"));
    let oldest = first.json()["oldest"].as_str().map_or(0, index);
    let margin = index(&newest).saturating_sub(oldest) / 20;
    format!("{id}-{}", oldest + margin)
}

#[test]
fn slow_other_tenants_are_served_and_the_leader_stays() {
    let (_, files_max) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    setrlimit(Resource::RLIMIT_NOFILE, files_max, files_max).unwrap();
    let cluster = &TestCluster::start();
    let leader = cluster.leader();
    let key =
        |number| cluster.make_key(leader, &cluster.licence(&format!("t{number}"), &json!({})));
    let keys: Vec<_> = (0..sized(1, 4)).map(key).collect();
    let writers: Vec<_> = keys
        .iter()
        .map(|key| cluster.client_with(leader, key))
        .collect();
    // At full size a snapshot has almost 4 MiB, and the node has as many events as it keeps.
    let held = sized(60, 380);
    for number in 0..held {
        for writer in &writers {
            acquire_many(writer, number, 600_000);
        }
    }
    let cursor = &Mutex::new(old_cursor(cluster, leader));
    let longest = leaves_others_alone(cluster, || {
        let end = Instant::now() + Duration::from_secs(sized(2, 20));
        thread::scope(|scope| {
            let clients = keys
                .iter()
                .flat_map(|key| NODES.map(|node| cluster.client_with(node, key)));
            let watchers: Vec<_> = clients
                .map(|client| scope.spawn(move || watch(&client, cursor, end)))
                .collect();
            // New events for the streams that have caught up.
            for number in (held..).take_while(|_| Instant::now() < end) {
                for writer in &writers {
                    acquire_many(writer, number, 100);
                }
                let older = old_cursor(cluster, leader);
                *cursor.lock().unwrap() = older;
                thread::sleep(Duration::from_millis(200));
            }
            for watcher in watchers {
                let accepted = watcher.join().unwrap();
                println!("{accepted} streams of one identity accepted by one node");
                assert!(accepted >= sized(12, 256));
            }
        });
    });
    // The clients wait for each response, so a single stall would hardly show in their p99.
    assert!(longest < Duration::from_millis(sized(2_000, 1_000)));
}
