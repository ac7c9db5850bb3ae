//! Redis clients and native clients use the same locks.

use std::time::Duration;

use serde_json::json;

use crate::harness::redis::{Reply, assert_error, encode};
use crate::harness::waiter::Waiter;
use crate::harness::{TestCluster, until};
use crate::permit::Permit;

const STEP_TIMEOUT: Duration = Duration::from_secs(30);
const LEASE_MS: u64 = 600_000;

#[test]
fn redis_and_native_clients_share_the_locks() {
    let _permit = Permit::acquire();
    let cluster = &TestCluster::start_with_redis(&[]);
    a_native_lock_is_never_changed(cluster);
    a_native_waiter_follows_a_redis_holder(cluster);
    reads_show_the_owner_but_not_the_value(cluster);
    scripts_and_transactions_keep_a_lock(cluster);
    other_commands_change_nothing(cluster);
}

fn a_native_lock_is_never_changed(cluster: &TestCluster) {
    let native = cluster.client(1);
    let token = native.take("native", "u", LEASE_MS).token();
    let mut redis = cluster.redis(2);
    for (command, expected) in [
        ("SET native u NX PX 1000", Reply::Null),
        ("SET native v XX PX 1", Reply::Null),
        ("SET native v IFEQ u PX 1", Reply::Null),
        ("PEXPIRE native 1", Reply::Integer(0)),
        ("PEXPIRE native 0", Reply::Integer(0)),
        ("DELEX native IFEQ u", Reply::Integer(0)),
        ("DEL native", Reply::Integer(0)),
        ("UNLINK native", Reply::Integer(0)),
        ("PERSIST native", Reply::Integer(0)),
        ("EVERMIND.TOKEN native u", Reply::Null),
        ("EXISTS native", Reply::Integer(1)),
    ] {
        assert_eq!(redis.call(command), expected, "{command}");
    }
    // The replies to these are of no interest: the lock must outlast them.
    for write in [
        "redis.call('set', KEYS[1], 'v', 'px', 1)",
        "redis.call('del', KEYS[1]) redis.call('set', KEYS[1], 'v', 'nx', 'px', 1)",
        "redis.call('hset', KEYS[1], 'v', 1) redis.call('pexpire', KEYS[1], 1)",
        "redis.call('delex', KEYS[1], 'ifeq', shown)",
    ] {
        let source = format!("local shown = redis.call('get', KEYS[1]) {write}");
        redis.eval(&source, "native", "");
    }
    // The reply to GET reveals no uuid, and is no value that a release could match.
    let Reply::Text(shown) = redis.call("GET native") else {
        panic!("a held lock has a value");
    };
    assert_ne!(shown, "u");
    let released = redis.try_call(&["DELEX", "native", "IFEQ", &shown]);
    assert_eq!(released.unwrap(), Reply::Integer(0));

    let lock = native.get("/v1/locks/native");
    assert_eq!(lock.token(), token);
    assert!(lock.number("expiresIn") > LEASE_MS / 2, "{lock}");
    assert_eq!(native.release("native", "u").status, 200);
    assert_eq!(redis.call("SET native v NX PX 1000"), Reply::ok());
}

fn a_native_waiter_follows_a_redis_holder(cluster: &TestCluster) {
    let native = cluster.client(1);
    let mut redis = cluster.redis(3);
    assert_eq!(redis.call("SET job v NX PX 600000"), Reply::ok());
    let token = native.get("/v1/locks/job").token();
    // The value is no uuid.
    let as_holder = json!({ "key": "job", "uuid": "v", "retryAttempts": 0 });
    assert_eq!(native.acquire(&as_holder).code(), "lock_held");
    assert_eq!(native.release("job", "v").code(), "not_owner");

    let waiter = Waiter::join(&native, "job", "next", 1);
    // A try that follows the release at once does not overtake the waiter.
    let release = encode(&["DELEX", "job", "IFEQ", "v"]);
    let retry = encode(&["SET", "job", "v", "NX", "PX", "600000"]);
    redis.send(&[release, retry].concat()).unwrap();
    assert_eq!(redis.receive().unwrap(), Reply::Integer(1));
    assert_eq!(redis.receive().unwrap(), Reply::Null);
    assert!(waiter.answer().token() > token);
}

fn reads_show_the_owner_but_not_the_value(cluster: &TestCluster) {
    let native = cluster.client(2);
    let cursor = native.get("/v1/events?wait=0").text("cursor");
    let mut redis = cluster.redis(2);
    assert_eq!(redis.call("CLIENT SETNAME billing-7"), Reply::ok());
    assert_eq!(redis.call("SELECT 3"), Reply::ok());
    assert_eq!(redis.call("SET shown sesame NX PX 600000"), Reply::ok());
    let refusal = native.acquire(&json!({ "key": "db3:shown", "retryAttempts": 0 }));
    assert_eq!(refusal.json()["holder"]["owner"], "billing-7", "{refusal}");
    assert!(!refusal.to_string().contains("sesame"), "{refusal}");

    let assert_shown = |path: &str, text: &str| {
        let shown = until(&format!("{path} shows {text}"), STEP_TIMEOUT, || {
            Some(native.get(path).to_string()).filter(|shown| shown.contains(text))
        });
        assert!(shown.contains(r#""owner":"billing-7""#), "{shown}");
        assert!(!shown.contains("sesame"), "{shown}");
    };
    let events = format!("/v1/events?key=db3:shown&after={cursor}&wait=0");
    let history = "/v1/history?key=db3:shown";
    for path in [
        "/v1/locks/db3:shown",
        "/v1/locks?prefix=db3:",
        &events,
        history,
    ] {
        assert_shown(path, "fencingToken");
    }
    assert_eq!(redis.call("DELEX shown IFEQ sesame"), Reply::Integer(1));
    assert_shown(&events, r#""type":"released""#);
    assert_shown(history, r#""end":"released""#);
}

fn scripts_and_transactions_keep_a_lock(cluster: &TestCluster) {
    const ACQUIRE: &str = "
        local won = redis.call('setnx', KEYS[1], ARGV[1])
        if won > 0 then redis.call('expire', KEYS[1], 600) end
        return won";
    let mut redis = cluster.redis(1);
    let mut rival = cluster.redis(2);
    assert_eq!(redis.eval(ACQUIRE, "report", "me"), Reply::Integer(1));
    assert_eq!(rival.eval(ACQUIRE, "report", "you"), Reply::Integer(0));
    let token = cluster.client(3).get("/v1/locks/report").token();
    let token = Reply::Integer(token.try_into().unwrap());
    assert_eq!(rival.call("EVERMIND.TOKEN report me"), token);

    let done = Reply::Array(vec![Reply::Integer(1)]);
    for command in ["EXPIRE report 900", "DEL report"] {
        assert_eq!(redis.call("WATCH report"), Reply::ok());
        assert_eq!(redis.call("GET report"), Reply::text("me"));
        assert_eq!(redis.exec(&[command]), done, "{command}");
    }
    assert_eq!(redis.call("WATCH report"), Reply::ok());
    assert_eq!(rival.eval(ACQUIRE, "report", "you"), Reply::Integer(1));
    assert_eq!(redis.exec(&["DEL report"]), Reply::Null);
    assert_eq!(redis.call("GET report"), Reply::text("you"));
}

fn other_commands_change_nothing(cluster: &TestCluster) {
    let mut redis = cluster.redis(1);
    assert_eq!(redis.call("SET kept/a v NX PX 600000"), Reply::ok());
    for command in [
        "SET kept/a w",
        "SET kept/b w PX 600000",
        "SETEX kept/b 600 w",
        "GETSET kept/a w",
        "RENAME kept/a kept/b",
        "MSET kept/a w kept/b w",
        "HSET kept/b field w",
        "FLUSHALL",
        "SHUTDOWN",
    ] {
        assert_error(&redis.call(command), "ERR", "serves only locks");
    }
    let refused = redis.exec(&["DEL kept/a", "SET kept/b w PX 600000"]);
    assert_error(&refused, "ERR", "serves only locks");
    assert_error(&redis.exec(&["DEL kept/a", "INCR kept/b"]), "EXECABORT", "");
    for end in [
        "redis.call('set', KEYS[2], 'w', 'px', 600000)",
        "redis.pcall('incr', KEYS[2])",
        "pcall(function() return cjson.encode({}) end)",
        "error('boom')",
    ] {
        let source = format!("redis.call('del', KEYS[1]) {end}");
        assert_error(&redis.eval(&source, "kept/a kept/b", ""), "ERR", "");
    }

    assert_eq!(redis.call("GET kept/a"), Reply::text("v"));
    let listed = cluster.client(1).get("/v1/locks?prefix=kept/").json();
    assert_eq!(listed["locks"].as_array().unwrap().len(), 1, "{listed}");
    let left_ms = listed["locks"][0]["expiresIn"].as_u64().unwrap();
    assert!(left_ms <= LEASE_MS, "{listed}");
}
