//! `evermind cluster upgrade` against a scripted node.

use std::time::Duration;

use serde_json::json;

use crate::harness::command::run;
use crate::harness::process::evermind;
use crate::harness::scripted_node::Node;

#[test]
fn a_cluster_at_version_1_is_referred_to_release_0_2_0() {
    let node = Node::new(|_, _| {
        let member = json!({ "id": 1, "http": "http://127.0.0.1:1", "peer": "127.0.0.1:1",
            "voter": true, "wanted": "voter", "region": "", "version": "0.2.0", "level": 2 });
        let cluster = json!({ "id": 1, "role": "leader", "leader": 1, "term": 2,
            "members": [member], "appliedIndex": 9, "globalPrefix": "Evermind", "level": 1,
            "joint": false, "timing": "lan", "holdOffMs": 0 });
        Some((200, cluster))
    });
    let mut command = evermind();
    command.args(["cluster", "upgrade", "--url", &node.url]);
    command.env("EVERMIND_ADMIN_TOKEN", "0123456789abcdef0123456789abcdef");
    run(command, Duration::from_secs(30)).failed(1, "run the cluster with release 0.2.0");
}
