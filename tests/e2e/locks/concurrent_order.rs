//! The orders that a node promises, while several worker threads serve its clients at once. The
//! simulator checks them too, but it has one thread.

use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::harness::client::Client;
use crate::harness::cluster::NODES;
use crate::harness::http::Connection;
use crate::harness::redis::{Reply, encode};
use crate::harness::waiter::{Waiter, minute_long};
use crate::harness::{TestCluster, until};
use crate::load::masses::sized;

const TIMEOUT: Duration = Duration::from_secs(30);

/// Runs two clients for each node at once. Each round gets the node's id and a unique name.
fn concurrently(round: impl Fn(u64, &str) + Sync) {
    let round = &round;
    thread::scope(|scope| {
        for (client, id) in NODES.repeat(2).into_iter().enumerate() {
            scope.spawn(move || {
                for number in 0..sized(15, 500) {
                    round(id, &format!("{client}-{number}"));
                }
            });
        }
    });
}

#[test]
fn a_read_or_a_try_never_overtakes_an_accepted_release() {
    let cluster = TestCluster::start();
    let term = || cluster.status(cluster.leader()).unwrap()["term"].clone();
    let first_term = term();
    let leader = cluster.client(cluster.leader());
    let statuses = Mutex::new(Vec::new());
    let take_and_release = |key: &str| {
        leader.take(key, "holder", 50_000);
        let release = leader.request("/lock/release", &json!({"key": key, "uuid": "holder"}));
        let mut connection = Connection::open(leader.address).unwrap();
        let bytes = release.with("Prefer", "respond-async").bytes();
        connection.send(&bytes).unwrap();
        let head = connection.receive_head(Instant::now() + TIMEOUT).unwrap();
        statuses.lock().push(head.status);
    };
    // The order holds within one term, and other tests can starve the nodes into an election.
    let is_excused = || term() != first_term;
    concurrently(|id, name| {
        let client = cluster.client(id);
        take_and_release(&format!("read-{name}"));
        let read = client.get(&format!("/v1/locks/read-{name}"));
        assert!(read.status == 404 || is_excused(), "{read}");
        take_and_release(name);
        let tried = client.acquire(&json!({"key": name, "retryAttempts": 0}));
        assert!(tried.status == 200 || is_excused(), "{tried}");
    });
    assert!(statuses.lock().contains(&202) || is_excused());
}

#[test]
fn a_disconnect_does_not_end_the_grant_of_the_repeated_acquire() {
    let cluster = TestCluster::start();
    concurrently(|id, key| {
        let client = cluster.client(id);
        client.take(key, "holder", 60_000);
        Waiter::join(&client, key, "waiter", 1).disconnect();
        let repeated = Waiter::send(&client, &minute_long(key, "waiter"));
        assert_eq!(client.release(key, "holder").status, 200);
        assert_eq!(repeated.answer().json()["acquired"], true);
        let other = client.acquire(&json!({"key": key, "retryAttempts": 0}));
        assert_eq!(other.code(), "lock_held");
        assert_eq!(client.release(key, "waiter").status, 200);
    });
}

#[test]
fn pipelined_commands_on_one_key_take_effect_in_order() {
    const RELEASE: &str =
        "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end";
    let cluster = TestCluster::start_with_redis(&[]);
    concurrently(|id, key| {
        let set = |value| encode(&["SET", key, value, "NX", "PX", "60000"]);
        let steps = [
            (set("a"), Reply::ok()),
            (encode(&["GET", key]), Reply::text("a")),
            (set("b"), Reply::Null),
            (encode(&["EVAL", RELEASE, "1", key, "a"]), Reply::Integer(1)),
            (encode(&["GET", key]), Reply::Null),
            (set("b"), Reply::ok()),
        ];
        let (commands, replies): (Vec<_>, Vec<_>) = steps.into_iter().unzip();
        let mut redis = cluster.redis(id);
        redis.send(&commands.concat()).unwrap();
        for expected in replies {
            assert_eq!(redis.receive().unwrap(), expected);
        }
    });
}

#[test]
fn every_node_reports_the_grants_in_the_order_of_their_holders() {
    let cluster = TestCluster::start();
    let start = cluster.client(1).get("/v1/events?wait=0").text("cursor");
    let tokens = Mutex::new(Vec::new());
    concurrently(|id, uuid| {
        let client = cluster.client(id);
        let token = client.acquire(&minute_long("hot", uuid)).token();
        tokens.lock().push(token);
        assert_eq!(client.release("hot", uuid).status, 200);
    });
    let tokens = tokens.into_inner();
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
    for id in NODES {
        assert_eq!(granted(&cluster.client(id), &start, tokens.len()), tokens);
    }
}

/// Returns the fencing tokens of at least `count` grants after the cursor `start`.
fn granted(client: &Client, start: &str, count: usize) -> Vec<Value> {
    let mut cursor = start.to_owned();
    let mut tokens = Vec::new();
    until("the node reports every grant", TIMEOUT, || {
        let page = client.get(&format!("/v1/events?wait=0&types=granted&after={cursor}"));
        cursor = page.text("cursor");
        for event in page.json()["events"].as_array().unwrap() {
            tokens.push(event["fencingToken"].clone());
        }
        (tokens.len() >= count).then_some(())
    });
    tokens
}
