//! Rules are replicated state.

use std::time::Duration;

use serde_json::json;

use super::team::Team;
use crate::harness::TestCluster;
use crate::harness::cluster::NODES;
use crate::harness::jwt::Key;

#[test]
fn slow_rules_survive_a_restart_and_a_restore() {
    let cluster = &TestCluster::start();
    let team = Team::trusted(cluster);
    let key = Key::new("inline", "EdDSA");
    let jwks = json!({ "keys": [key.jwk()] }).to_string();
    team.trust(&json!({ "issuer": "isolated", "jwks": jwks }), &json!({}));
    team.delete(&team.trust(&json!({ "subject": "deleted" }), &json!({})));
    let check = || {
        team.accepts(&team.token());
        team.accepts(&key.sign(&team.claims(&json!({ "iss": "isolated" }))));
        team.refuses(&team.token_with(&json!({ "sub": "deleted" })), "`sub`");
    };
    // SIGTERM writes a checkpoint. The other nodes replay their logs.
    cluster.terminate(1, Duration::from_mins(1)).unwrap();
    cluster.kill_all();
    cluster.start_all();
    cluster.client(cluster.leader()).settle();
    check();

    let backup = cluster.dir().join("backup");
    cluster.succeeds(&format!("backup save {}", backup.display()));
    for node in NODES {
        cluster.node(node).wipe();
    }
    let (from, to) = (backup.display(), cluster.node(1).data_dir.display());
    cluster.succeeds(&format!(
        "restore --from {from} --data-dir {to} --hold-off 0s"
    ));
    cluster.start_all();
    check();
}
