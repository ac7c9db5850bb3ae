//! One request that concerns very many locks or waiters must not hold up other clients.
//!
//! Their p99 must stay below 1 s. A debug build has small numbers, and the full size needs a release build:
//! `EVERMIND_FULL_SIZE=1 EVERMIND_BIN=target/release/evermind cargo nextest run --test e2e masses:: --no-capture`.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use serde_json::json;

use crate::harness::history::History;
use crate::harness::http::{Connection, Request};
use crate::harness::load::StopAtEnd;
use crate::harness::waiter::{Waiter, minute_long};
use crate::harness::{Caller, TestCluster, measured, until};

const SOON: Duration = Duration::from_secs(30);
const FILLERS: usize = 64;

pub(crate) fn sized<T>(small: T, full: T) -> T {
    std::env::var_os("EVERMIND_FULL_SIZE").map_or(small, |_| full)
}

/// Three other clients, one at each node, work during `burst` and for at least 100 cycles.
/// Returns the longest response time.
pub(crate) fn leaves_others_alone(cluster: &TestCluster, burst: impl FnOnce()) -> Duration {
    let term = || cluster.status(cluster.leader()).unwrap()["term"].clone();
    let term_before = term();
    let (is_over, history) = (AtomicBool::new(false), History::default());
    let work = |node: u64| {
        let (mut caller, key) = (
            Caller::new(cluster, node, &history),
            format!("other-{node}"),
        );
        let mut took = Vec::new();
        while took.len() < 200 || !is_over.load(Ordering::Relaxed) {
            let answers = [
                caller.acquire(&key, "u", &json!({})),
                caller.release(&key, "u"),
            ];
            took.extend(
                answers
                    .map(Result::unwrap)
                    .map(|answer| answer.returned - answer.invoked),
            );
        }
        assert_eq!(caller.moves, 0, "a request failed");
        took
    };
    let mut took = thread::scope(|scope| {
        let others = [1, 2, 3].map(|node| scope.spawn(move || work(node)));
        let stop = StopAtEnd(&is_over);
        burst();
        drop(stop);
        others.map(|other| other.join().unwrap()).concat()
    });
    took.sort();
    let (p99, longest) = (took[took.len() * 99 / 100], took[took.len() - 1]);
    println!(
        "{} other requests: p99 {p99:?}, longest {longest:?}",
        took.len()
    );
    assert_eq!(term(), term_before, "an election");
    measured("p99 of the other clients", p99);
    longest
}

#[test]
fn slow_a_session_with_many_locks_ends() {
    let cluster = TestCluster::start();
    let client = &cluster.client(cluster.leader());
    let id = &client
        .post("/v1/sessions", &json!({ "ttl": 600_000 }))
        .text("id");
    thread::scope(|scope| {
        for filler in 0..FILLERS {
            scope.spawn(move || {
                let mut connection = Connection::open(client.address).unwrap();
                for number in (filler..sized(3_000, 200_000)).step_by(FILLERS) {
                    let body = json!({ "key": format!("mass-{number}"), "session": id });
                    let answer = connection
                        .call(&client.request("/lock/acquire", &body), SOON)
                        .unwrap();
                    assert_eq!(answer.status, 200, "{answer}");
                }
            });
        }
    });
    let is_stored = || {
        let metrics = String::from_utf8(client.send(&Request::get("/metrics")).body).unwrap();
        let count = metrics
            .lines()
            .find_map(|line| line.strip_prefix("evermind_leases "));
        count.unwrap().parse::<u64>().unwrap() > 3
    };
    assert!(is_stored());
    leaves_others_alone(&cluster, || {
        let close = Request::json("/v1/sessions/close", &json!({ "session": id }));
        assert_eq!(client.send(&close.bearer(&cluster.api_key)).status, 204);
        until("its locks are removed", SOON, || {
            (!is_stored()).then_some(())
        });
    });
}

#[test]
fn slow_a_lock_with_many_waiters_is_released_by_force() {
    let (_, files_max) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    setrlimit(Resource::RLIMIT_NOFILE, files_max, files_max).unwrap();
    let cluster = TestCluster::start();
    let client = cluster.client(cluster.leader());
    let token = client.take("hot", "hung", 600_000).token();
    let first = Waiter::join(&client, "hot", "first", 1);
    let mut others = Vec::new();
    for place in 2..=sized(300, 10_000) {
        others.push(Waiter::send(
            &cluster.client(place % 3 + 1),
            &minute_long("hot", &place.to_string()),
        ));
        if place % 100 == 0 {
            until("they wait", SOON, || {
                (client.waiting("hot") == Some(place)).then_some(())
            });
        }
    }
    leaves_others_alone(&cluster, || {
        let force = Request::new(
            "DELETE",
            format!("/admin/locks/default?key=hot&fencingToken={token}&reason=hung&immediate=true"),
        );
        let forced = client.send(&force.bearer(&cluster.admin_token));
        assert_eq!(forced.status, 200, "{forced}");
        assert!(first.answer().token() > token);
    });
}
