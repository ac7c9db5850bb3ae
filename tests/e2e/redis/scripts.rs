//! Scripts and transactions stay atomic, although each node runs them on its own copy of the locks.

use std::sync::Arc;
use std::thread;

use serde_json::json;

use super::sources::{ACQUIRE_OR_RENEW, ENTER, RELEASE};
use crate::harness::TestCluster;
use crate::harness::cluster::NODES;
use crate::harness::redis::{Connection, Reply, assert_error, encode};
use crate::harness::waiter::Waiter;

#[test]
fn calls_at_different_nodes_are_atomic() {
    let cluster = &TestCluster::start_with_redis(&[]);
    the_spelling_of_a_script_does_not_matter(cluster);
    concurrent_additions_to_a_lease_are_all_kept(cluster);
    concurrent_transactions_lose_no_update(cluster);
    a_watchdog_does_not_starve_behind_busy_locks(cluster);
    a_renewal_and_a_takeover_never_both_succeed(cluster);
    a_try_on_an_old_copy_succeeds_and_is_one_attempt(cluster);
    a_failed_try_aborts_no_transaction(cluster);
    a_token_belongs_to_one_grant_and_one_value(cluster);
    a_new_grant_does_not_overtake_a_waiter(cluster);
    tries_with_equal_values_share_a_disk_sync(cluster);
}

#[track_caller]
fn integer(reply: Reply) -> i64 {
    match reply {
        Reply::Integer(number) => number,
        other => panic!("not an integer: {other:?}"),
    }
}

/// Repeats `attempt` at every node at once. Returns the number of times that it has succeeded.
fn race(cluster: &TestCluster, attempt: impl Fn(&mut Connection) -> bool + Sync) -> i64 {
    let attempt = &attempt;
    let connections = NODES.map(|node| cluster.redis(node));
    thread::scope(|scope| {
        let threads = connections.map(|mut redis| {
            scope.spawn(move || (0..30).map(|_| i64::from(attempt(&mut redis))).sum::<i64>())
        });
        threads.into_iter().map(|each| each.join().unwrap()).sum()
    })
}

fn the_spelling_of_a_script_does_not_matter(cluster: &TestCluster) {
    const IN_ARGUMENTS: &str = "
        local name, who = unpack(ARGV)
        local function run(command, ...) return redis.call(command, name, ...) end
        if run('get') ~= who then return 'no' end
        run('del')
        return 'yes'";
    let mut redis = cluster.redis(1);
    assert_eq!(redis.call("SET spelt me NX EX 600"), Reply::ok());
    for (args, expected) in [("spelt you", "no"), ("spelt me", "yes"), ("spelt me", "no")] {
        assert_eq!(redis.eval(IN_ARGUMENTS, "", args), Reply::text(expected));
    }
}

fn concurrent_additions_to_a_lease_are_all_kept(cluster: &TestCluster) {
    // Far longer than the test, so that the remaining time shows the number of additions.
    const STEP_MS: i64 = 600_000;
    const ADD: &str =
        "return redis.call('pexpire', KEYS[1], redis.call('pttl', KEYS[1]) + ARGV[1])";
    let mut redis = cluster.redis(1);
    assert_eq!(redis.call("SET added v NX PX 600000"), Reply::ok());
    let added = race(cluster, |redis| {
        let reply = redis.eval(ADD, "added", &STEP_MS.to_string());
        reply.code() != Some("TRYAGAIN") && integer(reply) == 1
    });
    assert!(added >= 30, "{added}");
    let steps = (integer(redis.call("PTTL added")) + STEP_MS / 2) / STEP_MS;
    assert_eq!(steps, added + 1);
}

fn concurrent_transactions_lose_no_update(cluster: &TestCluster) {
    let mut redis = cluster.redis(1);
    assert_eq!(redis.call("SET counted 0 NX PX 600000"), Reply::ok());
    let applied = race(cluster, |redis| {
        assert_eq!(redis.call("WATCH counted"), Reply::ok());
        let Reply::Text(count) = redis.call("GET counted") else {
            panic!("the lock is lost");
        };
        let next = count.parse::<i64>().unwrap() + 1;
        match redis.exec(&[&format!("SET counted {next} KEEPTTL")]) {
            Reply::Null => false,
            Reply::Array(_) => true,
            other => panic!("{other:?}"),
        }
    });
    assert!(applied >= 30, "{applied}");
    assert_eq!(redis.call("GET counted"), Reply::Text(applied.to_string()));
}

/// One script renews all locks of a process, while other threads keep taking and releasing some.
fn a_watchdog_does_not_starve_behind_busy_locks(cluster: &TestCluster) {
    const RENEW_ALL: &str = "
        for _, key in ipairs(KEYS) do
          if redis.call('hexists', key, 'me') == 1 then redis.call('pexpire', key, ARGV[1]) end
        end
        return 1";
    let busy: Vec<_> = (0..8).map(|number| format!("busy-{number}")).collect();
    let keys = format!("quiet {}", busy.join(" "));
    let mut watchdog = cluster.redis(1);
    assert_eq!(integer(watchdog.eval(ENTER, "quiet", "me")), 1);
    thread::scope(|scope| {
        let renewing = scope.spawn(|| {
            for hours in 1..=20 {
                let lease_ms: i64 = hours * 3_600_000;
                let reply = watchdog.eval(RENEW_ALL, &keys, &lease_ms.to_string());
                assert_eq!(integer(reply), 1);
                assert!(integer(watchdog.call("PTTL quiet")) > lease_ms - 600_000);
            }
        });
        let renewing = Arc::new(renewing);
        for (key, node) in busy.iter().zip(NODES.into_iter().cycle()) {
            let mut redis = cluster.redis(node);
            let renewing = Arc::clone(&renewing);
            scope.spawn(move || {
                while !renewing.is_finished() {
                    // A count of 1 shows that no renewal has brought a released lock back.
                    assert_eq!(integer(redis.eval(ENTER, key, "me")), 1);
                    assert_eq!(integer(redis.call(&format!("DEL {key}"))), 1);
                }
            });
        }
    });
}

/// The release of the second lock makes the renewal conflict, and the takeover follows that entry.
fn a_renewal_and_a_takeover_never_both_succeed(cluster: &TestCluster) {
    const RENEW: &str = "
        local function renew(key)
          return redis.call('get', key) == 'me' and redis.call('pexpire', key, 600000) or 0
        end
        renew(KEYS[2])
        return renew(KEYS[1])";
    const TAKE_OVER: &str = "
        if redis.call('pttl', KEYS[1]) > 300000 then return 0 end
        redis.call('set', KEYS[1], 'you', 'px', 600000)
        return 1";
    let [mut worker, mut watchdog, mut standby] =
        [cluster.leader(); 3].map(|node| cluster.redis(node));
    for round in 0..20 {
        let [long, short] = &["long", "short"].map(|name| format!("{name}-{round}"));
        for key in [long, short] {
            assert_eq!(
                worker.call(&format!("SET {key} me NX PX 200000")),
                Reply::ok()
            );
        }
        worker.send(&encode(&["DEL", short])).unwrap();
        watchdog
            .send(&encode(&["EVAL", RENEW, "2", long, short]))
            .unwrap();
        let taken = integer(standby.eval(TAKE_OVER, long, ""));
        assert_eq!(integer(watchdog.receive().unwrap()) + taken, 1);
        worker.receive().unwrap();
    }
}

/// A follower learns of a release later than the leader's client does. It then takes the lock for
/// held, and needs a second entry to acquire it.
fn a_try_on_an_old_copy_succeeds_and_is_one_attempt(cluster: &TestCluster) {
    let licence = cluster.licence("behind", &json!({}));
    let api_key = cluster.make_key(1, &licence);
    let (leader, follower) = (cluster.leader(), cluster.followers()[0]);
    let mut releasing = cluster.redis_with(leader, &api_key);
    let mut trying = cluster.redis_with(follower, &api_key);
    let entries = || {
        cluster
            .client(leader)
            .get("/v1/cluster")
            .number("appliedIndex")
    };
    let before = entries();
    let mut tries = 0;
    while entries() < before + 2 * tries + 5 {
        assert!(tries < 2_000, "no try has needed a second entry");
        for _ in 0..10 {
            tries += 1;
            let holder = tries.to_string();
            assert_eq!(integer(trying.eval(ACQUIRE_OR_RENEW, "k", &holder)), 1);
            assert_eq!(integer(releasing.eval(RELEASE, "k", &holder)), 1);
        }
    }
    assert_eq!(cluster.used(leader, &licence), tries);
}

fn a_failed_try_aborts_no_transaction(cluster: &TestCluster) {
    let mut redis = cluster.redis(1);
    let mut rival = cluster.redis(2);
    assert_eq!(redis.call("SET polled me NX PX 600000"), Reply::ok());
    assert_eq!(redis.call("WATCH polled"), Reply::ok());
    assert_eq!(rival.call("SET polled you NX PX 600000"), Reply::Null);
    let waiter = Waiter::join(&cluster.client(3), "polled", "next", 1);
    let released = redis.exec(&["DEL polled"]);
    assert_eq!(released, Reply::Array(vec![Reply::Integer(1)]));
    assert_eq!(waiter.answer().status, 200);
}

fn a_token_belongs_to_one_grant_and_one_value(cluster: &TestCluster) {
    let mut redis = cluster.redis(2);
    assert_eq!(redis.call("EVERMIND.TOKEN fenced me"), Reply::Null);
    assert_eq!(redis.call("SET fenced me NX PX 600000"), Reply::ok());
    let first = integer(redis.call("EVERMIND.TOKEN fenced me"));
    assert_eq!(redis.call("EVERMIND.TOKEN fenced you"), Reply::Null);
    assert_eq!(integer(redis.eval(ACQUIRE_OR_RENEW, "fenced", "me")), 1);
    assert_eq!(integer(redis.call("EVERMIND.TOKEN fenced me")), first);

    // A value that comes back has still been replaced.
    for value in ["you", "me"] {
        let replaced = redis.call(&format!("SET fenced {value} XX KEEPTTL"));
        assert_eq!(replaced, Reply::ok());
        let refused = redis.call(&format!("EVERMIND.TOKEN fenced {value}"));
        assert_error(&refused, "ERR", "replaced");
    }
    redis.exec(&["DEL fenced", "SET fenced me NX PX 600000"]);
    let second = integer(redis.call("EVERMIND.TOKEN fenced me"));
    assert!(second > first);

    let mut enter = || {
        assert!(integer(redis.eval(ENTER, "nested", "thread")) > 0);
        integer(redis.call("EVERMIND.TOKEN nested thread"))
    };
    let third = enter();
    assert!(third > second);
    assert_eq!(enter(), third);
}

fn a_new_grant_does_not_overtake_a_waiter(cluster: &TestCluster) {
    let mut redis = cluster.redis(2);
    assert_eq!(redis.call("SET wanted me NX PX 600000"), Reply::ok());
    let waiter = Waiter::join(&cluster.client(1), "wanted", "next", 1);
    let refused = redis.exec(&["DEL wanted", "SET wanted again NX PX 600000"]);
    assert_error(&refused, "TRYAGAIN", "");
    assert_eq!(integer(redis.eval(RELEASE, "wanted", "me")), 1);
    assert_eq!(waiter.answer().status, 200);
}

/// All callers of a process may share one connection, and many applications use a constant value.
fn tries_with_equal_values_share_a_disk_sync(cluster: &TestCluster) {
    const TRIES: usize = 500;
    let leader = cluster.leader();
    let syncs = || -> usize {
        let metrics = cluster.client(leader).get("/metrics").to_string();
        let mut lines = metrics.lines();
        let count = lines.find_map(|line| line.strip_prefix("evermind_disk_sync_seconds_count "));
        count.unwrap().parse().unwrap()
    };
    let mut redis = cluster.redis(leader);
    assert_eq!(redis.call("SET busy holder NX PX 600000"), Reply::ok());
    let plain = encode(&["SET", "busy", "1", "NX", "PX", "5000"]);
    let scripted = encode(&["EVAL", ACQUIRE_OR_RENEW, "1", "busy", "1"]);
    for (command, expected) in [(plain, Reply::Null), (scripted, Reply::Integer(0))] {
        let before = syncs();
        redis.send(&command.repeat(TRIES)).unwrap();
        for _ in 0..TRIES {
            assert_eq!(redis.receive().unwrap(), expected);
        }
        let count = syncs() - before;
        assert!(count < TRIES / 2, "{count} syncs");
    }
}
