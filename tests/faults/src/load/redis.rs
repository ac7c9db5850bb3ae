//! Redis clients, which compete with the other clients for some locks.
//!
//! The checker's search for a linearization allows an unknown holder on these locks. Other locks
//! have no Redis clients, so their checks stay as strict.

mod connection;

use std::thread;
use std::time::Duration;

use evermind_checker::history::redis::{RedisCall, RedisOp, RedisReply};
use evermind_checker::history::{History, Moment};
use evermind_harness::until::until_or;
use fastrand::Rng;

use self::connection::{Connection, Route};
use crate::cluster::Cluster;
use crate::load::Load;
use crate::load::libraries::PROGRESS_TIMEOUT;

/// The locks that clients of both protocols use.
pub(crate) const KEYS: [&str; 3] = ["mixed-0", "mixed-1", "mixed-2"];
/// The name of each client, and its way to a node.
pub(super) const CLIENTS: [(&str, Route); 3] = [
    ("redis-0", Route::Sentinel),
    ("redis-1", Route::Sentinel),
    ("redis-2", Route::AnyNode),
];
/// Longer than an election.
const LEASE_MS: u64 = 1_500;

/// Runs one client until the load ends.
pub(super) fn work(cluster: &Cluster, load: &Load, number: usize) {
    let (name, route) = CLIENTS[number];
    let mut connection = Connection::new(cluster, load, name, route);
    let mut rng = Rng::with_seed(number as u64);
    for round in (0..u64::MAX).take_while(|_| !load.is_over()) {
        let key = KEYS[rng.usize(..KEYS.len())];
        let value = format!("{name}-{round}");
        let tried = connection.call(key, RedisOp::Try(value.clone(), LEASE_MS));
        let releases = if tried == Some(RedisReply::Ok) {
            hold(&mut connection, &mut rng, key, &value);
            // The other holders crash.
            rng.u8(..100) < 98
        } else {
            // Some libraries release after a failed try. That must not end another grant.
            rng.u8(..100) < 20
        };
        if releases {
            connection.call(key, RedisOp::Release(value));
        }
        // Only a connection that is younger than the last fault has deadlines.
        if rng.u8(..100) < 5 {
            connection.close();
        }
        thread::sleep(Duration::from_millis(rng.u64(50..150)));
    }
}

/// Renews a lock. Some holders keep theirs long enough for a fault to begin meanwhile.
fn hold(connection: &mut Connection<'_>, rng: &mut Rng, key: &str, value: &str) {
    let (renewals, pause_ms) = match rng.u8(..100) {
        0..5 => (4, 200),
        5..30 => (1, 10),
        _ => (0, 0),
    };
    for _ in 0..renewals {
        thread::sleep(Duration::from_millis(pause_ms));
        connection.call(key, RedisOp::Renew(value.to_owned(), LEASE_MS));
    }
    thread::sleep(Duration::from_millis(rng.u64(..8)));
}

/// Waits until each client has got a lock that it requested after `healed`. Otherwise returns a
/// failure that names the others.
pub(crate) fn await_progress(load: &Load, healed: Moment) -> Option<String> {
    let passed = Duration::from_nanos(load.timeline.now().0 - healed.0);
    let idle = || load.recorder.with(|history| idle_since(history, healed));
    let within = PROGRESS_TIMEOUT.saturating_sub(passed);
    until_or(within, || idle().is_empty().then_some(()));
    let idle = idle().join(", ");
    (!idle.is_empty())
        .then(|| format!("within {PROGRESS_TIMEOUT:?} of the last fault, {idle} got no lock"))
}

pub(super) fn is_grant(call: &RedisCall) -> bool {
    matches!((&call.op, &call.reply), (RedisOp::Try(..), RedisReply::Ok))
}

fn idle_since(history: &History, since: Moment) -> Vec<&'static str> {
    let is_idle = |name: &&str| {
        let mut calls = history.redis.iter().flatten();
        !calls.any(|call| call.client == *name && call.invoked >= since && is_grant(call))
    };
    let names = CLIENTS.into_iter().map(|(name, _)| name);
    names.filter(is_idle).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_grant_that_was_requested_after_the_last_fault_is_progress() {
        let tried = |client: &str, invoked, reply| RedisCall {
            client: client.to_owned(),
            node: 1,
            key: KEYS[0].to_owned(),
            op: RedisOp::Try(client.to_owned(), LEASE_MS),
            connected: Moment(0),
            invoked: Moment(invoked),
            returned: Moment(30),
            applied: (0, u64::MAX),
            reply,
        };
        let history = History {
            redis: vec![vec![
                tried("redis-0", 10, RedisReply::Ok),
                tried("redis-1", 20, RedisReply::Ok),
                tried("redis-2", 20, RedisReply::Null),
            ]],
            ..History::default()
        };
        assert_eq!(idle_since(&history, Moment(15)), ["redis-0", "redis-2"]);
    }
}
