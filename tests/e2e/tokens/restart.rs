//! Rules are replicated state, and each node saves the keys that it has fetched.

use std::fs;
use std::time::Duration;

use serde_json::{Value, json};

use super::SOON;
use super::issuer::{Health, Issuer};
use super::team::{Team, assert_problem, now_s, try_lock};
use crate::harness::cluster::NODES;
use crate::harness::jwt::{Key, with};
use crate::harness::{TestCluster, data_files, until};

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
        "backup restore --from {from} --data-dir {to} --hold-off 0s"
    ));
    cluster.start_all();
    check();
}

#[test]
fn saved_keys_bridge_a_restart_unless_they_are_old_damaged_or_from_another_ca() {
    let cluster = &TestCluster::start_alone();
    let team = Team::new(cluster, Issuer::start());
    let id = team.trust(&json!({}), &json!({}));
    team.accepts(&team.token());
    let file = until("the keys are saved", SOON, || {
        let entries = fs::read_dir(cluster.node(1).data_dir.join("issuers")).ok()?;
        let mut paths = entries.flatten().map(|entry| entry.path());
        paths.find(|path| path.extension().is_some_and(|it| it == "json"))
    });
    data_files::assert_all_known(&cluster.node(1).data_dir);
    let saved = fs::read_to_string(&file).unwrap();
    team.issuer.set_health(Health::Disconnects);
    let restart_with = |text: &str| {
        cluster.kill(1);
        fs::write(&file, text).unwrap();
        cluster.restart(1);
    };
    let has_no_keys = || {
        let answer = try_lock(&cluster.client_with(1, &team.token()));
        assert_problem(&answer, 503, "not_ready", "issuer");
    };

    let too_old = json!({ "fetched_s": now_s() - 25 * 3_600 });
    let too_old = with(saved.parse::<Value>().unwrap(), &too_old).to_string();
    for text in [&saved[..saved.len() / 2], too_old.as_str()] {
        restart_with(text);
        has_no_keys();
    }
    restart_with(&saved);
    team.accepts(&team.token());
    until("doctor names the issuer", SOON, || {
        let doctor = cluster.operate("doctor");
        (doctor.stdout.contains(&team.issuer.url) && !doctor.status.success()).then_some(())
    });
    let status = cluster.client(1).get("/v1/cluster").json();
    assert_eq!(status["failingTrustRules"], 1);
    assert_eq!(status["failingIssuers"], Value::Null);
    let licence = cluster.succeeds(&format!("licences show {} --json", team.licence.id));
    assert!(licence.stdout.contains(r#""failing":true"#), "{licence:?}");

    let (_, ca) = Issuer::start_tls("127.0.0.1", "127.0.0.1");
    team.try_trust(&json!({ "ca": ca }), &json!({ "replaces": id }));
    has_no_keys();
    until("the keys are deleted", SOON, || {
        (!file.exists()).then_some(())
    });
    restart_with(&saved);
    has_no_keys();
}
