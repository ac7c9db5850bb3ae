//! Redis clients and native clients use the same locks.

use std::time::Duration;

use serde_json::json;

use crate::harness::redis::{Reply, assert_error, encode};
use crate::harness::waiter::Waiter;
use crate::harness::{TestCluster, until};
use crate::permit::Permit;

const WITHIN: Duration = Duration::from_secs(30);
const LEASE_MS: u64 = 600_000;

#[test]
fn redis_and_native_clients_share_the_locks() {
    let _permit = Permit::acquire();
    let cluster = &TestCluster::start_with_redis(&[]);
    a_native_lock_is_never_changed(cluster);
    a_native_waiter_follows_a_redis_holder(cluster);
    reads_show_the_owner_but_not_the_value(cluster);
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
        ("EXISTS native", Reply::Integer(1)),
    ] {
        assert_eq!(redis.call(command), expected, "{command}");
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
        let shown = until(&format!("{path} shows {text}"), WITHIN, || {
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

fn other_commands_change_nothing(cluster: &TestCluster) {
    let mut redis = cluster.redis(1);
    assert_eq!(redis.call("SET kept/a v NX PX 600000"), Reply::ok());
    for command in [
        "SET kept/a w",
        "SET kept/b w PX 600000",
        "SETEX kept/b 600 w",
        "GETDEL kept/a",
        "RENAME kept/a kept/b",
        "PERSIST kept/a",
        "HSET kept/b field w",
        "FLUSHALL",
        "SHUTDOWN",
    ] {
        assert_error(&redis.call(command), "ERR", "serves only locks");
    }
    assert_eq!(redis.call("MULTI"), Reply::ok());
    for command in ["DEL kept/a", "SET kept/b w NX PX 600000"] {
        assert_error(&redis.call(command), "ERR", "transactions");
    }
    assert_error(&redis.call("EXEC"), "EXECABORT", "");

    assert_eq!(redis.call("GET kept/a"), Reply::text("v"));
    let listed = cluster.client(1).get("/v1/locks?prefix=kept/").json();
    assert_eq!(listed["locks"].as_array().unwrap().len(), 1, "{listed}");
    let left_ms = listed["locks"][0]["expiresIn"].as_u64().unwrap();
    assert!(left_ms <= LEASE_MS, "{listed}");
}
