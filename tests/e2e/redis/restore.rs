//! After a restore, a script that would acquire a free lock is refused even for its holder.

use super::sources::{ACQUIRE_OR_RENEW, ENTER, LEAVE, RELEASE, RENEW};
use crate::harness::TestCluster;
use crate::harness::ports::redis_address;
use crate::harness::redis::{Connection, REPLY_TIMEOUT, Reply, assert_error};
use crate::harness::restore::{node, start};

#[test]
fn the_hold_off_refuses_a_renewal_that_may_be_an_acquire() {
    let cluster = &TestCluster::start_with_redis(&[]);
    let mut redis = cluster.redis(1);
    let one = Reply::Integer(1);
    assert_eq!(redis.eval(ACQUIRE_OR_RENEW, "plain", "me"), one);
    for count in 1..=3 {
        assert_eq!(redis.eval(ENTER, "nested", "me"), Reply::Integer(count));
    }
    let unlock = |id: u8| format!("nested redisson_unlock_latch:{{nested}}:{id}");
    assert_eq!(redis.eval(LEAVE, &unlock(1), "me"), Reply::Integer(2));

    let file = cluster.dir().join("backup");
    let data_dir = cluster.dir().join("restored");
    cluster.succeeds(&format!("backup save {}", file.display()));
    cluster.kill_all();
    let paths = format!(
        "--from {} --data-dir {}",
        file.display(),
        data_dir.display()
    );
    cluster.succeeds(&format!("backup restore --hold-off 10m {paths}"));
    let mut new = node(cluster, 4, &data_dir, 0);
    let address = redis_address(new.http);
    let listen = ["--redis-listen".into(), address.to_string().into()];
    new.arguments.extend(listen);
    start(cluster, &new);

    let mut redis = Connection::log_in(address, &cluster.api_key, REPLY_TIMEOUT).unwrap();
    for (source, key) in [
        (ACQUIRE_OR_RENEW, "plain"),
        (ACQUIRE_OR_RENEW, "free"),
        (ENTER, "nested"),
        (ENTER, "free"),
    ] {
        assert_error(&redis.eval(source, key, "me"), "TRYAGAIN", "");
    }
    let refused = redis.exec(&["DEL plain", "SET plain me NX PX 600000"]);
    assert_error(&refused, "TRYAGAIN", "");

    // The holders in the backup can finish, and the backup has their receipts.
    assert_eq!(redis.eval(RENEW, "plain", "me"), one);
    assert_eq!(redis.eval(RELEASE, "plain", "me"), one);
    for (id, count) in [(1, 2), (2, 1), (3, 0)] {
        assert_eq!(redis.eval(LEAVE, &unlock(id), "me"), Reply::Integer(count));
    }
    assert_eq!(redis.call("EXISTS plain nested free"), Reply::Integer(0));
}
