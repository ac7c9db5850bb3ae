//! A Redis connection sends its token once, so the node must follow later changes by itself.

use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::issuer::{Health, Issuer};
use super::team::Team;
use super::{cases, run_cases};
use crate::harness::TestCluster;
use crate::harness::jwt::Key;
use crate::harness::redis::{Reply, assert_error, encode};

#[test]
fn slow_connections_follow_the_rules_and_the_keys() {
    let cases = cases![
        a_new_token_can_follow_a_new_rule,
        a_command_without_a_new_token_ends_the_connection,
        a_withdrawn_key_is_refused_without_waiting_for_the_issuer,
    ];
    run_cases(&TestCluster::start_with_redis(&[]), cases);
}

fn a_new_token_can_follow_a_new_rule(cluster: &TestCluster) {
    let team = Team::new(cluster, Issuer::start());
    let id = team.trust(&json!({}), &json!({}));
    let mut redis = cluster.redis_with(1, &team.token());
    assert_eq!(redis.call("SET held v NX PX 600000"), Reply::ok());

    team.trust(&json!({ "audience": "new" }), &json!({ "replaces": id }));
    let token = team.token_with(&json!({ "aud": "new" }));
    assert_eq!(redis.call(&format!("AUTH {token}")), Reply::ok());
    assert_eq!(redis.call("DEL held"), Reply::Integer(1));
}

fn a_command_without_a_new_token_ends_the_connection(cluster: &TestCluster) {
    for command in ["HELLO", "AUTH wrong"] {
        let team = Team::new(cluster, Issuer::start());
        let id = team.trust(&json!({}), &json!({}));
        let mut redis = cluster.redis_with(1, &team.token());
        team.delete(&id);
        redis.call(command);
        assert_error(&redis.receive().unwrap(), "WRONGPASS", "");
        assert!(redis.is_over());
    }
}

fn a_withdrawn_key_is_refused_without_waiting_for_the_issuer(cluster: &TestCluster) {
    let team = Team::trusted(cluster);
    let mut redis = cluster.redis_with(1, &team.token());
    let key = Key::new("k2", "ES256");
    team.issuer.publish(&[key.jwk()]);
    team.accepts(&key.sign(&team.claims(&json!({}))));

    team.issuer.set_health(Health::Hangs);
    // A wait would take 5 s, and end with `TRYAGAIN`.
    assert_error(&redis.call("PING"), "WRONGPASS", "");
}

#[test]
fn slow_verifying_all_tokens_again_stalls_no_other_tenant() {
    const CONNECTIONS: usize = 800;
    let cluster = &TestCluster::start_with_redis(&[]);
    let team = Team::new(cluster, Issuer::start());
    // Without a key id, a token costs four signatures of the most expensive kind.
    let keys = ["a", "b", "c", "d"].map(|id| Key::new(id, "ES384"));
    team.issuer.publish(&keys.each_ref().map(Key::jwk));
    team.trust(&json!({}), &json!({}));
    let token = || keys[3].sign_with(&json!({ "kid": Value::Null }), &team.claims(&json!({})));
    let connect = |_| cluster.redis_with(1, &token());
    let mut crowd: Vec<_> = (0..CONNECTIONS).map(connect).collect();
    let mut other = cluster.redis_with(1, &cluster.api_key);

    // Any new rule makes the node forget its verified tokens.
    team.trust(&json!({ "audience": "other" }), &json!({}));
    let start = Instant::now();
    let mut slowest = Duration::ZERO;
    thread::scope(|scope| {
        let pinging = scope.spawn(|| {
            for redis in &mut crowd {
                redis.send(&encode(&["PING"])).unwrap();
            }
            for redis in &mut crowd {
                assert_eq!(redis.receive().unwrap().code(), None);
            }
        });
        while !pinging.is_finished() {
            let sent = Instant::now();
            assert_eq!(other.call("PING").code(), None);
            slowest = slowest.max(sent.elapsed());
        }
    });
    // A ratio, because a busy machine slows both.
    let took = start.elapsed();
    assert!(slowest < took / 6, "a command took {slowest:?} of {took:?}");
}
