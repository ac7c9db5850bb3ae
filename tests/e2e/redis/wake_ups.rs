//! A subscriber that can no longer be woken is disconnected, so that it does not wait in vain.

use serde_json::json;

use crate::harness::TestCluster;
use crate::harness::redis::{Connection, Reply, assert_error};

fn subscriber(mut redis: Connection) -> Connection {
    assert_eq!(redis.call("SET job v NX PX 600000"), Reply::ok());
    let confirmation = redis.call("SUBSCRIBE redisson_lock__channel:{job}");
    assert!(matches!(confirmation, Reply::Array(_)), "{confirmation:?}");
    redis
}

#[test]
fn a_subscriber_is_disconnected_without_its_api_key_or_a_leader() {
    let cluster = TestCluster::start_with_redis(&[]);
    let licence = cluster.licence("waiter", &json!({}));
    let api_key = cluster.make_key(1, &licence);
    let mut revoked = subscriber(cluster.redis_with(1, &api_key));
    let mut cut_off = subscriber(cluster.redis(1));

    assert_eq!(cluster.delete_key(1, &licence, &api_key).status, 204);
    assert_error(&revoked.receive().unwrap(), "WRONGPASS", "");
    assert!(revoked.is_over());

    cluster.kill(2);
    cluster.kill(3);
    assert_error(&cut_off.receive().unwrap(), "TRYAGAIN", "");
    assert!(cut_off.is_over());
}
