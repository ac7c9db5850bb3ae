//! Redis clients get a clear error until the cluster is upgraded.

use std::path::Path;

use super::node::Node;
use super::{ARCHIVES, tar};
use crate::harness::redis::{Reply, assert_error};
use crate::permit::Permit;

#[test]
fn locks_of_redis_clients_need_cluster_version_3() {
    let _permit = Permit::acquire();
    let node = Node::prepare();
    let archive = Path::new(ARCHIVES).join("0.2.0.tar.gz");
    tar("-xz", &archive, node.dir(), &[]);
    node.start();
    let mut redis = node.redis();
    for command in ["SET new v NX PX 600000", "GET new", "DEL new"] {
        assert_error(&redis.call(command), "ERR", "evermind cluster upgrade");
    }
    node.run("cluster upgrade");
    assert_eq!(redis.call("SET new v NX PX 600000"), Reply::ok());
}
