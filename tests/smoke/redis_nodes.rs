//! A Redis client can use several nodes: its scripts follow it, and any node wakes a waiter.

use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::http::Request;
use crate::harness::redis::{Connection, Reply, assert_error};
use crate::harness::{TestCluster, until};
use crate::permit::Permit;

const STEP_TIMEOUT: Duration = Duration::from_secs(30);

#[test]
fn scripts_and_wake_ups_reach_the_other_nodes() {
    let _permit = Permit::acquire();
    let cluster = &TestCluster::start_with_redis(&[]);
    let licence = cluster.licence("other", &json!({}));
    let create_key = |mut terms: Value| {
        terms["licenceKey"] = json!(licence.key);
        let created = cluster.client(1).send(&Request::json("/api-key", &terms));
        created.text("apiKey")
    };
    let other_key = &create_key(json!({}));
    every_kind_of_release_wakes_a_subscriber(cluster);
    a_channel_names_a_lock_of_one_database_and_tenant(cluster, other_key);
    a_subscriber_sees_only_its_prefix(
        cluster,
        &create_key(json!({ "prefix": "team/" })),
        other_key,
    );
    subscriptions_are_bounded_and_can_be_ended(cluster);
    doctor_reports_a_refused_script(cluster);
    scripts_are_shared_within_a_tenant(cluster, other_key);
}

fn channel(name: &str) -> String {
    format!("redisson_lock__channel:{{{name}}}")
}

fn push(kind: &str, name: &str, last: Reply) -> Reply {
    Reply::Array(vec![Reply::text(kind), Reply::text(&channel(name)), last])
}

/// Subscribes to a held lock. `count` is the number of subscriptions afterwards.
#[track_caller]
fn subscribe(subscriber: &mut Connection, name: &str, count: i64) {
    // The read makes the subscriber's node apply the grant.
    assert_eq!(
        subscriber.call(&format!("EXISTS {name}")),
        Reply::Integer(1)
    );
    let reply = subscriber.call(&format!("SUBSCRIBE {}", channel(name)));
    assert_eq!(reply, push("subscribe", name, Reply::Integer(count)));
}

#[track_caller]
fn assert_woken(subscriber: &mut Connection, name: &str) {
    let message = subscriber.receive().unwrap();
    assert_eq!(message, push("message", name, Reply::text("0")));
}

#[track_caller]
fn acquire(redis: &mut Connection, name: &str) {
    assert_eq!(
        redis.call(&format!("SET {name} v NX PX 600000")),
        Reply::ok()
    );
}

#[track_caller]
fn release(redis: &mut Connection, name: &str) {
    assert_eq!(redis.call(&format!("DELIFEQ {name} v")), Reply::Integer(1));
}

fn every_kind_of_release_wakes_a_subscriber(cluster: &TestCluster) {
    let (native, mut redis) = (cluster.client(1), cluster.redis(1));
    let subscriber = &mut cluster.redis(2);
    native.take("native", "u", 600_000);
    subscribe(subscriber, "native", 1);
    for (name, count) in [
        ("released", 2),
        ("expired", 3),
        ("forced", 4),
        ("frozen", 5),
    ] {
        acquire(&mut redis, name);
        subscribe(subscriber, name, count);
    }
    assert_eq!(native.release("native", "u").status, 200);
    assert_woken(subscriber, "native");
    for _ in 0..2 {
        release(&mut redis, "released");
        assert_woken(subscriber, "released");
        acquire(&mut redis, "released");
    }
    assert_eq!(redis.call("PEXPIRE expired 1"), Reply::Integer(1));
    assert_woken(subscriber, "expired");
    cluster.succeeds("lock break forced --yes --now --tenant default --reason test");
    assert_woken(subscriber, "forced");

    // The first message makes the waiter poll, as it does for any frozen lock.
    let freeze = json!({ "prefix": "froz", "reason": "test" });
    assert_eq!(native.post("/v1/freezes", &freeze).status, 200);
    release(&mut redis, "frozen");
    assert_woken(subscriber, "frozen");
    cluster.succeeds("freeze remove --prefix froz --tenant default");
    assert_woken(subscriber, "frozen");

    // A client that reconnects has missed the release.
    let late = &mut cluster.redis(2);
    let reply = late.call(&format!("SUBSCRIBE {}", channel("native")));
    assert_eq!(reply, push("subscribe", "native", Reply::Integer(1)));
    assert_woken(late, "native");
}

fn a_channel_names_a_lock_of_one_database_and_tenant(cluster: &TestCluster, other_key: &str) {
    let (mut redis, mut other) = (cluster.redis(1), cluster.redis_with(1, other_key));
    let subscriber = &mut cluster.redis(3);
    assert_eq!(subscriber.call("SELECT 2"), Reply::ok());
    for (name, count) in [("a", 1), ("b", 2)] {
        acquire(&mut redis, &format!("db2:{name}"));
        subscribe(subscriber, name, count);
    }
    for (redis, name) in [(&mut redis, "a"), (&mut other, "db2:a")] {
        acquire(redis, name);
        release(redis, name);
    }
    // Redisson uses one channel for `b` and `{b}`.
    acquire(&mut redis, "db2:{b}");
    release(&mut redis, "db2:{b}");
    assert_woken(subscriber, "b");

    assert_eq!(subscriber.call(&format!("AUTH {other_key}")), Reply::ok());
    release(&mut redis, "db2:a");
    assert_error(&subscriber.receive().unwrap(), "ERR", "another tenant");
    assert!(subscriber.is_over());
}

fn a_subscriber_sees_only_its_prefix(cluster: &TestCluster, team_key: &str, other_key: &str) {
    let mut redis = cluster.redis_with(1, other_key);
    let subscriber = &mut cluster.redis_with(2, other_key);
    for (name, count) in [("secret", 1), ("team/a", 2)] {
        acquire(&mut redis, name);
        subscribe(subscriber, name, count);
    }
    assert_eq!(subscriber.call(&format!("AUTH {team_key}")), Reply::ok());
    let refused = subscriber.call(&format!("SUBSCRIBE {}", channel("vault")));
    assert_error(&refused, "NOPERM", "prefix");
    release(&mut redis, "secret");
    release(&mut redis, "team/a");
    assert_woken(subscriber, "team/a");
}

fn subscriptions_are_bounded_and_can_be_ended(cluster: &TestCluster) {
    let subscriber = &mut cluster.redis(1);
    let names: Vec<_> = (0..1_024).map(|number| format!("n{number:04}")).collect();
    let mut count = 0;
    for chunk in names.chunks(256) {
        let channels: Vec<_> = chunk.iter().map(|name| channel(name)).collect();
        let mut replies = vec![subscriber.call(&format!("SUBSCRIBE {}", channels.join(" ")))];
        replies.extend((1..chunk.len()).map(|_| subscriber.receive().unwrap()));
        for (name, reply) in chunk.iter().zip(replies) {
            count += 1;
            assert_eq!(reply, push("subscribe", name, Reply::Integer(count)));
        }
        for name in chunk {
            assert_woken(subscriber, name);
        }
    }
    let refused = subscriber.call(&format!("SUBSCRIBE {}", channel("more")));
    assert_error(&refused, "ERR", "at most 1024");

    let mut redis = cluster.redis(1);
    let reply = subscriber.call(&format!("UNSUBSCRIBE {}", channel("n0000")));
    assert_eq!(reply, push("unsubscribe", "n0000", Reply::Integer(1_023)));
    for name in ["n0000", "n0001"] {
        acquire(&mut redis, name);
        release(&mut redis, name);
    }
    assert_woken(subscriber, "n0001");
    let mut last = subscriber.call("UNSUBSCRIBE");
    for _ in 1..1_023 {
        last = subscriber.receive().unwrap();
    }
    assert_eq!(last, push("unsubscribe", "n1023", Reply::Integer(0)));
    assert_eq!(subscriber.call("PING"), Reply::text("PONG"));
}

fn doctor_reports_a_refused_script(cluster: &TestCluster) {
    let refused = cluster
        .redis(2)
        .try_call(&["EVAL", "return os.time()", "0"]);
    assert!(refused.unwrap().code().is_some());
    let metrics = cluster.client(2).get("/metrics").to_string();
    let count = "\nevermind_redis_refused_scripts_total 1\n";
    assert!(metrics.contains(count), "{metrics}");
    let doctor = cluster.operate("doctor");
    let findings = doctor.stdout.matches("refused a Lua script");
    assert_eq!(findings.count(), 1, "{doctor:?}");
}

/// Stops a follower, so it must be the last case.
fn scripts_are_shared_within_a_tenant(cluster: &TestCluster, other_key: &str) {
    // `printf 'return 1' | sha1sum`
    const CALL_EVALUATED: &str = "EVALSHA e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0";
    let (leader, follower) = (cluster.leader(), cluster.followers()[0]);
    // A node waits only briefly for its peers, which a busy machine can delay.
    let await_reply = |command: &str, expected: i64| {
        let is_found = || cluster.redis(leader).call(command) == Reply::Integer(expected);
        until(command, STEP_TIMEOUT, || is_found().then_some(()));
    };
    let mut redis = cluster.redis(follower);
    let evaluated = redis.try_call(&["EVAL", "return 1", "0"]).unwrap();
    assert_eq!(evaluated, Reply::Integer(1));
    await_reply(CALL_EVALUATED, 1);
    let unknown = cluster.redis_with(leader, other_key).call(CALL_EVALUATED);
    assert_error(&unknown, "NOSCRIPT", "");

    let Reply::Text(sha1) = redis.try_call(&["SCRIPT", "LOAD", "return 2"]).unwrap() else {
        panic!("the reply is the script's SHA-1");
    };
    cluster.pause(follower);
    await_reply(&format!("EVALSHA {sha1} 0"), 2);
    let unknown = format!("EVALSHA {} 0", "0".repeat(40));
    assert_error(&cluster.redis(leader).call(&unknown), "NOSCRIPT", "");
    cluster.resume(follower);
}
