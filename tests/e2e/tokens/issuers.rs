//! The ways in which a node gets an issuer's keys, and issuers that fail.

use std::thread;

use data_encoding::{BASE64, BASE64URL_NOPAD};
use serde_json::json;

use super::issuer::{DISCOVERY, Health, Issuer, JWKS, PROXIED_HOST, PROXY};
use super::team::{Team, assert_problem, try_lock};
use super::{SOON, cases, run_cases};
use crate::harness::cluster::NODES;
use crate::harness::jwt::{Key, base64, with};
use crate::harness::process::evermind;
use crate::harness::{TestCluster, until};

#[test]
fn slow_keys_come_only_from_the_issuer_and_survive_its_outage() {
    let cluster = TestCluster::prepare();
    for node in NODES {
        let mut command = evermind();
        for name in ["https_proxy", "no_proxy", "ALL_PROXY", "all_proxy"] {
            command.env_remove(name);
        }
        command.env("HTTPS_PROXY", format!("http://{}", *PROXY));
        command.env("NO_PROXY", "127.0.0.1");
        cluster.node(node).start_as(command);
    }
    cluster.bootstrap();
    let cases = cases![
        https_works_with_the_ca_of_the_rule,
        https_works_through_a_proxy,
        a_certificate_from_another_ca_is_refused,
        a_certificate_for_another_name_is_refused,
        plain_http_is_only_for_loopback,
        discovery_must_name_the_issuer,
        a_redirect_is_not_followed,
        a_huge_key_set_is_refused,
        a_rotation_adds_and_withdraws_keys,
        a_new_key_may_have_the_old_id,
        keys_may_deviate_from_the_standard,
        the_named_key_is_tried_first,
        an_empty_key_set_is_an_outage,
        an_outage_is_reported_although_another_source_has_the_key_id,
        a_hanging_issuer_affects_no_known_key,
        a_dead_issuer_affects_no_known_key,
    ];
    run_cases(&cluster, cases);
}

/// Asserts that a rule with `changes` gets a warning with `text`, and admits no token.
#[track_caller]
fn has_no_keys(team: &Team<'_>, changes: &serde_json::Value, text: &str) {
    let created = team.try_trust(changes, &json!({}));
    assert!(created.text("warning").contains(text), "{created}");
    let answer = try_lock(&team.cluster.client_with(2, &team.token()));
    assert_problem(&answer, 503, "not_ready", "");
}

fn works_over_https(cluster: &TestCluster, host: &str) {
    let (issuer, ca) = Issuer::start_tls(host, host);
    let team = Team::new(cluster, issuer);
    team.trust(&json!({ "ca": ca }), &json!({}));
    team.accepts(&team.token());
}

fn https_works_with_the_ca_of_the_rule(cluster: &TestCluster) {
    works_over_https(cluster, "127.0.0.1");
}

fn https_works_through_a_proxy(cluster: &TestCluster) {
    works_over_https(cluster, PROXIED_HOST);
}

fn a_certificate_from_another_ca_is_refused(cluster: &TestCluster) {
    let (_, other_ca) = Issuer::start_tls("127.0.0.1", "127.0.0.1");
    for rule in [json!({}), json!({ "ca": other_ca })] {
        let team = Team::new(cluster, Issuer::start_tls("127.0.0.1", "127.0.0.1").0);
        has_no_keys(&team, &rule, "certificate");
        assert_eq!(team.issuer.paths(), [""; 0]);
    }
}

fn a_certificate_for_another_name_is_refused(cluster: &TestCluster) {
    let (issuer, ca) = Issuer::start_tls(PROXIED_HOST, "127.0.0.1");
    let team = Team::new(cluster, issuer);
    has_no_keys(&team, &json!({ "ca": ca }), "certificate");
}

fn plain_http_is_only_for_loopback(cluster: &TestCluster) {
    let team = Team::new(cluster, Issuer::start());
    for url in [
        "http://issuer.invalid",
        "http://127.0.0.1.issuer.invalid",
        "http://127.0.0.1@issuer.invalid",
        "http://169.254.169.254",
        "file:///etc/passwd",
    ] {
        let answer = team.try_trust(&json!({ "issuer": url }), &json!({}));
        assert_problem(&answer, 400, "invalid_request", "https");
    }
    (team.issuer).announce(&team.issuer.url, "http://issuer.invalid/keys");
    has_no_keys(&team, &json!({}), "https");
}

/// `OpenID` Connect Discovery 1.0, section 4.3.
fn discovery_must_name_the_issuer(cluster: &TestCluster) {
    let team = Team::new(cluster, Issuer::start());
    let jwks_uri = format!("{}{JWKS}", team.issuer.url);
    team.issuer.announce("https://other.invalid", &jwks_uri);
    has_no_keys(&team, &json!({}), "issuer");
    assert!(team.issuer.paths().iter().all(|path| path == DISCOVERY));
}

fn a_redirect_is_not_followed(cluster: &TestCluster) {
    let (team, trap) = (Team::new(cluster, Issuer::start()), Issuer::start());
    trap.publish(&[team.key.jwk()]);
    let status = format!("302 Found\r\nLocation: {}{JWKS}", trap.url);
    team.issuer.serve(JWKS, &status, "");
    has_no_keys(&team, &json!({}), "302");
    assert_eq!(trap.connections(), 0);
}

fn a_huge_key_set_is_refused(cluster: &TestCluster) {
    let team = Team::new(cluster, Issuer::start());
    let set = json!({ "keys": [team.key.jwk()] });
    let padded = format!("{set}{}", " ".repeat(4 << 20));
    team.issuer.serve(JWKS, "200 OK", &padded);
    has_no_keys(&team, &json!({}), "limit");
}

fn a_rotation_adds_and_withdraws_keys(cluster: &TestCluster) {
    let team = Team::trusted(cluster);
    let old = team.token();
    team.accepts(&old);
    let key = Key::new("k2", "ES256");
    team.issuer.publish(&[key.jwk()]);
    team.accepts(&key.sign(&team.claims(&json!({}))));
    // The nodes have verified this token before.
    team.refuses(&old, "`kid`");
}

fn a_new_key_may_have_the_old_id(cluster: &TestCluster) {
    let team = Team::trusted(cluster);
    team.accepts(&team.token());
    let key = Key::new("k1", "ES256");
    team.issuer.publish(&[key.jwk()]);
    let client = cluster.client_with(1, &key.sign(&team.claims(&json!({}))));
    until("the node has the new key", SOON, || {
        (try_lock(&client).status == 200).then_some(())
    });
}

fn keys_may_deviate_from_the_standard(cluster: &TestCluster) {
    let key = Key::new("rsa", "RS256");
    let modulus = key.jwk()["n"].as_str().unwrap().to_owned();
    let modulus = BASE64URL_NOPAD.decode(modulus.as_bytes()).unwrap();
    for deviation in [
        json!({ "n": base64([&[0], &modulus[..]].concat()) }),
        json!({ "n": BASE64.encode(&modulus) }),
        json!({ "use": "jwt-svid" }),
    ] {
        let team = Team::new(cluster, Issuer::start());
        team.issuer.publish(&[with(key.jwk(), &deviation)]);
        team.trust(&json!({}), &json!({}));
        team.accepts(&key.sign(&team.claims(&json!({}))));
    }
}

fn the_named_key_is_tried_first(cluster: &TestCluster) {
    let team = Team::new(cluster, Issuer::start());
    let unnamed = |_| with(Key::new("k", "ES256").jwk(), &json!({ "kid": null }));
    let keys: Vec<_> = (0..4).map(unnamed).chain([team.key.jwk()]).collect();
    team.issuer.publish(&keys);
    team.trust(&json!({}), &json!({}));
    team.accepts(&team.token());
}

fn an_outage_is_reported_although_another_source_has_the_key_id(cluster: &TestCluster) {
    let team = Team::new(cluster, Issuer::start());
    let jwks = json!({ "keys": [Key::new("k1", "ES256").jwk()] }).to_string();
    team.trust(&json!({ "subject": "other", "jwks": jwks }), &json!({}));
    team.issuer.set_health(Health::Disconnects);
    has_no_keys(&team, &json!({}), "");
}

fn an_empty_key_set_is_an_outage(cluster: &TestCluster) {
    let team = Team::trusted(cluster);
    team.accepts(&team.token());
    team.issuer.publish(&[]);
    let unknown = Key::new("k2", "ES256").sign(&team.claims(&json!({})));
    let answer = try_lock(&cluster.client_with(1, &unknown));
    assert_problem(&answer, 503, "not_ready", "the node's log has the cause");
    team.accepts(&team.token());
    let metrics = cluster.client(1).get("/metrics").to_string();
    let (_, failing) = (metrics.split_once("\nevermind_trust_rules_failing ")).unwrap();
    assert!(!failing.starts_with('0'), "{metrics}");
}

fn a_hanging_issuer_affects_no_known_key(cluster: &TestCluster) {
    outage(cluster, Health::Hangs);
}

fn a_dead_issuer_affects_no_known_key(cluster: &TestCluster) {
    outage(cluster, Health::Disconnects);
}

fn outage(cluster: &TestCluster, health: Health) {
    let team = Team::trusted(cluster);
    team.accepts(&team.token());
    team.issuer.set_health(health);
    let key = Key::new("k2", "ES256");
    let unknown = cluster.client_with(1, &key.sign(&team.claims(&json!({}))));
    let before = team.issuer.connections();
    thread::scope(|scope| {
        let call = scope.spawn(|| try_lock(&unknown));
        until("the node calls the issuer", SOON, || {
            (team.issuer.connections() > before).then_some(())
        });
        // If the token of the known key waited for that call, it would take 5 s.
        let known = try_lock(&cluster.client_with(1, &team.token()));
        assert_eq!(known.status, 200, "{known}");
        let took = known.returned - known.invoked;
        assert!(took.as_secs() < 3, "{took:?}");
        assert_problem(&call.join().unwrap(), 503, "not_ready", "issuer");
    });
    team.accepts(&team.token());

    team.issuer.publish(&[team.key.jwk(), key.jwk()]);
    team.issuer.set_health(Health::Responds);
    until("the node has the new key", SOON, || {
        (try_lock(&unknown).status == 200).then_some(())
    });
}
