//! The receipt of an unlock is no lock, and nothing that lets a holder release refuses it.

use serde_json::json;

use super::accounts::connect;
use super::sources::{ENTER, LEAVE};
use crate::harness::TestCluster;
use crate::harness::http::Request;
use crate::harness::redis::{Connection, Reply, assert_error};

const RECEIPT_MS_MAX: i64 = 600_000;

fn receipt(key: &str, id: &str) -> String {
    format!("redisson_unlock_latch:{{{key}}}:{id}")
}

fn leave(redis: &mut Connection, key: &str, id: &str) -> Reply {
    redis.eval(LEAVE, &format!("{key} {}", receipt(key, id)), "me")
}

#[test]
fn a_repeated_unlock_counts_once_despite_a_prefix_a_quota_and_a_freeze() {
    let cluster = &TestCluster::start_with_redis(&[]);
    let licence = cluster.licence("latched", &json!({ "limit": 1 }));
    let api_key = cluster.make_key(1, &licence);
    let terms = json!({ "licenceKey": licence.key, "permissions": ["read", "freeze"] });
    let created = cluster.client(1).send(&Request::json("/api-key", &terms));
    let native = cluster.client_with(1, &created.text("apiKey"));
    let mut redis = connect(cluster, &licence, json!({ "prefix": "team/" }));
    for count in 1..=2 {
        assert_eq!(redis.eval(ENTER, "team/a", "me"), Reply::Integer(count));
    }
    let freeze = json!({ "prefix": "team/", "reason": "the sale" });
    assert_eq!(native.post("/v1/freezes", &freeze).status, 200);

    // The repetition reaches another node, as after a failover.
    let mut again = cluster.redis_with(3, &api_key);
    assert_eq!(leave(&mut redis, "team/a", "1"), Reply::Integer(1));
    assert_eq!(leave(&mut again, "team/a", "1"), Reply::Integer(1));
    assert_eq!(redis.call("HGET team/a me"), Reply::text("1"));
    let listed = native.get("/v1/locks").json();
    assert_eq!(listed["locks"].as_array().unwrap().len(), 1, "{listed}");
    assert_eq!(leave(&mut redis, "team/a", "2"), Reply::Integer(0));
    assert_eq!(leave(&mut again, "team/a", "2"), Reply::Integer(0));
    assert_eq!(leave(&mut redis, "team/a", "3"), Reply::Null);
    assert_eq!(cluster.used(1, &licence), 1);

    let first = receipt("team/a", "1");
    let left = redis.call(&format!("PTTL {first}"));
    assert!(
        matches!(left, Reply::Integer(1..=RECEIPT_MS_MAX)),
        "{left:?}"
    );
    let at_another_tenant = cluster.redis(2).call(&format!("GET {first}"));
    assert_eq!(at_another_tenant, Reply::Null);
    assert_eq!(redis.call(&format!("DEL {first}")), Reply::Integer(1));
    assert_eq!(again.call(&format!("GET {first}")), Reply::Null);

    // A receipt is neither a way around the prefix, nor free storage.
    let outside = redis.call(&format!("GET {}", receipt("other", "1")));
    assert_error(&outside, "NOPERM", "prefix");
    let alone = redis.call(&format!("SET {first} 1 NX PX 60000"));
    assert!(alone.code().is_some(), "{alone:?}");
    assert_eq!(again.call(&format!("GET {first}")), Reply::Null);
}
