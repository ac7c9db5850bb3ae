//! A flood of forged tokens must stall no other client, and cause few requests to the issuer.
//!
//! The other clients' p99 must stay below 1 s. The small size has few connections. The full size
//! has 300 at each node, and needs `cargo build --profile dist -p evermind`:
//! `EVERMIND_FULL_SIZE=1 EVERMIND_BIN=target/dist/evermind cargo nextest run --test e2e tokens::flood:: --no-capture`.

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde_json::json;
use uuid::Uuid;

use super::SOON;
use super::issuer::{Health, Issuer};
use super::team::{Team, try_lock};
use crate::harness::cluster::NODES;
use crate::harness::http::{Connection, Request};
use crate::harness::jwt::{Key, encode};
use crate::harness::{TestCluster, measured};
use crate::load::masses::sized;

/// A node fetches an issuer's keys at most once in this time, with two requests.
const FETCH_INTERVAL_S: u64 = 2;

/// Sends a new forged token after each response, and counts the statuses.
fn forge(
    team: &Team<'_>,
    node: u64,
    key_id: Option<&str>,
    end: Instant,
    statuses: &Mutex<BTreeMap<u16, usize>>,
) {
    let address = team.cluster.node(node).http;
    // New tokens from the same address would wait behind the forged ones.
    let connect = || Connection::open_from([127, 0, 0, 2].into(), address).unwrap();
    let mut connection = connect();
    while Instant::now() < end {
        let id = key_id.map_or_else(|| Uuid::now_v7().to_string(), str::to_owned);
        // ES384 is the most expensive to verify, and any two small numbers are a signature.
        let header = json!({ "alg": "ES384", "kid": id }).to_string();
        let token = encode(header, team.claims(&json!({})).to_string(), |_| vec![7; 96]);
        let request = Request::json("/lock/acquire", &json!({ "key": "k" })).bearer(&token);
        let answer = connection.call(&request, SOON).unwrap();
        *statuses.lock().entry(answer.status).or_default() += 1;
        if answer.header("connection") == Some("close") {
            connection = connect();
        }
    }
}

/// Acquires locks at every node in turn until `end`. Returns the sorted response times.
fn work(cluster: &TestCluster, end: Instant, token: impl Fn() -> String) -> Vec<Duration> {
    let mut took = Vec::new();
    for node in NODES.iter().cycle().take_while(|_| Instant::now() < end) {
        let answer = try_lock(&cluster.client_with(*node, &token()));
        assert_eq!(answer.status, 200, "{answer}");
        took.push(answer.returned - answer.invoked);
        thread::sleep(Duration::from_millis(10));
    }
    took.sort();
    took
}

#[test]
fn slow_forged_tokens_stall_no_client_and_cause_few_requests_to_the_issuer() {
    let cluster = &TestCluster::start();
    let team = &Team::new(cluster, Issuer::start());
    let costly = Key::new("costly", "ES384");
    team.issuer.publish(&[team.key.jwk(), costly.jwk()]);
    team.trust(&json!({}), &json!({}));
    let reused = team.token();
    team.accepts(&reused);
    let read_term = || cluster.status(cluster.leader()).unwrap()["term"].clone();
    let term_before = read_term();
    for (name, key_id, health) in [
        ("wrong signatures", Some("costly"), Health::Responds),
        ("unknown key ids", None, Health::Responds),
        ("unknown key ids, hanging issuer", None, Health::Hangs),
    ] {
        team.issuer.set_health(health);
        let (start, before) = (Instant::now(), team.issuer.paths().len());
        let end = start + Duration::from_secs(sized(2, 10));
        let statuses = &Mutex::default();
        let latencies = thread::scope(|scope| {
            // The tokens have the same issuer and rule as the forged ones.
            let others = [
                scope.spawn(|| work(cluster, end, || cluster.api_key.clone())),
                scope.spawn(|| work(cluster, end, || reused.clone())),
                scope.spawn(|| work(cluster, end, || team.token())),
            ];
            for node in NODES.into_iter().cycle().take(sized(30, 900)) {
                scope.spawn(move || forge(team, node, key_id, end, statuses));
            }
            others.map(|other| other.join().unwrap())
        });
        let (requests, statuses) = (team.issuer.paths().len() - before, statuses.lock());
        let took = start.elapsed();
        let p99s = (latencies.each_ref()).map(|sorted| sorted[sorted.len() * 99 / 100]);
        println!(
            "{name}: with a static key, a reused token and new tokens, p99 {p99s:.1?} of {:?}; \
             the forged tokens got {statuses:?}; {requests} requests to the issuer in {took:.1?}",
            latencies.each_ref().map(Vec::len),
        );
        let worst = p99s.into_iter().max().unwrap();
        measured(&format!("p99 beside forged tokens with {name}"), worst);
        // One fetch may have begun earlier.
        let fetches = took.as_secs() / FETCH_INTERVAL_S + 2;
        assert!((1..=fetches * 2 * NODES.len() as u64).contains(&(requests as u64)));
        assert!(statuses.values().sum::<usize>() >= sized(30, 900));
        assert!(statuses.keys().all(|code| [401, 429, 503].contains(code)));
    }
    assert_eq!(read_term(), term_before, "an election");
}
