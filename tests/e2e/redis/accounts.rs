//! Licences and API keys apply to Redis clients as to all others, and operators see misuse.

use std::time::Duration;

use serde_json::{Value, json};

use super::sources::{ACQUIRE_OR_RENEW, ENTER, RELEASE};
use crate::harness::TestCluster;
use crate::harness::http::Request;
use crate::harness::licence::Licence;
use crate::harness::redis::{Connection, REPLY_TIMEOUT, Reply, assert_error};

const LOG_TIMEOUT: Duration = Duration::from_secs(10);

#[test]
fn the_terms_of_an_api_key_apply_and_misuse_is_logged() {
    let cluster = &TestCluster::start_with_redis(&[]);
    nothing_works_without_a_key(cluster);
    each_try_is_an_attempt(cluster);
    a_script_is_a_try_unless_it_renews(cluster);
    permissions_and_prefixes_apply(cluster);
    a_script_has_the_terms_of_its_api_key(cluster);
    a_frozen_key_looks_held_and_its_holder_finishes(cluster);
    a_deleted_key_stops_working_on_an_open_connection(cluster);
    a_refused_script_is_logged_and_counted(cluster);
    a_redlock_client_with_several_nodes_is_logged(cluster);
}

/// Connects to node 2 with a new API key that has these terms.
pub(super) fn connect(cluster: &TestCluster, licence: &Licence, mut terms: Value) -> Connection {
    terms["licenceKey"] = json!(licence.key);
    let created = cluster.client(1).send(&Request::json("/api-key", &terms));
    cluster.redis_with(2, &created.text("apiKey"))
}

fn nothing_works_without_a_key(cluster: &TestCluster) {
    let mut redis = Connection::open(cluster.redis_address(1), REPLY_TIMEOUT).unwrap();
    for password in ["evk_unknown", &cluster.admin_token] {
        assert_error(&redis.call(&format!("AUTH {password}")), "WRONGPASS", "");
    }
    for command in ["SET k v NX PX 1000", "GET k", "SENTINEL masters", "INFO"] {
        assert_error(&redis.call(command), "NOAUTH", "API key");
    }
}

fn each_try_is_an_attempt(cluster: &TestCluster) {
    let licence = cluster.licence("metered", &json!({ "limit": 3 }));
    let mut redis = connect(cluster, &licence, json!({}));
    for (command, expected, used) in [
        ("SET k a NX PX 600000", Reply::ok(), 1),
        ("SET k b NX PX 600000", Reply::Null, 2),
        ("SET k a IFEQ a PX 600000", Reply::ok(), 2),
        ("PEXPIRE k 600000", Reply::Integer(1), 2),
        ("GET k", Reply::text("a"), 2),
        ("SET k b NX PX 600000", Reply::Null, 3),
    ] {
        assert_eq!(redis.call(command), expected, "{command}");
        assert_eq!(cluster.used(1, &licence), used, "{command}");
    }
    assert_error(&redis.call("SET free v NX PX 600000"), "NOPERM", "quota");
    // The holder can still finish its work.
    assert_eq!(redis.call("SET k a IFEQ a PX 600000"), Reply::ok());
    assert_eq!(redis.call("DELEX k IFEQ a"), Reply::Integer(1));
    assert_eq!(redis.call("EXISTS free"), Reply::Integer(0));
    assert_eq!(cluster.used(1, &licence), 3);
}

fn a_script_is_a_try_unless_it_renews(cluster: &TestCluster) {
    let licence = cluster.licence("scripted", &json!({ "limit": 3 }));
    let mut redis = connect(cluster, &licence, json!({}));
    for (source, key, holder, expected, used) in [
        (ACQUIRE_OR_RENEW, "k", "a", 1, 1),
        (ACQUIRE_OR_RENEW, "k", "a", 1, 1),
        (ACQUIRE_OR_RENEW, "k", "b", 0, 2),
        (ENTER, "h", "a", 1, 3),
        // The quota is used up, and the holders can still finish their work.
        (ENTER, "h", "a", 2, 3),
        (ACQUIRE_OR_RENEW, "k", "a", 1, 3),
        (RELEASE, "k", "a", 1, 3),
    ] {
        let reply = redis.eval(source, key, holder);
        assert_eq!(reply, Reply::Integer(expected), "{source}");
        assert_eq!(cluster.used(1, &licence), used, "{source}");
    }
    assert_error(&redis.eval(ACQUIRE_OR_RENEW, "k", "a"), "NOPERM", "quota");
}

fn a_script_has_the_terms_of_its_api_key(cluster: &TestCluster) {
    let licence = cluster.licence("teams", &json!({}));
    let mut usual = connect(cluster, &licence, json!({}));
    let mut team = connect(cluster, &licence, json!({ "prefix": "team/" }));
    let mut stranger = cluster.redis(2);
    assert_eq!(usual.call("SET vault sesame NX PX 600000"), Reply::ok());
    // No way in which a script ends may reveal what the node's own copy has shown it.
    for end in [
        "return value",
        "error(value)",
        "redis.pcall(value)",
        "return _ENV[value]",
        "while value == 'sesame' do end",
    ] {
        let source = format!("local value = redis.pcall('get', ARGV[1]) or 'free' {end}");
        for key in ["vault", "unused"] {
            assert_error(&team.eval(&source, "team/a", key), "NOPERM", "prefix");
        }
        let held = stranger.eval(&source, "", "vault");
        assert_eq!(held, stranger.eval(&source, "", "unused"), "{end}");
    }
    let elsewhere = "redis.call('select', 1) return redis.call('get', KEYS[1])";
    assert_error(&team.eval(elsewhere, "team/a", ""), "NOPERM", "prefix");
    assert_error(&team.call("WATCH vault"), "NOPERM", "prefix");
    // A client that pipelines its transaction has not seen that refusal.
    assert_eq!(team.exec(&["SET team/a v NX PX 600000"]), Reply::Null);
    assert_error(&team.exec(&["GET vault"]), "NOPERM", "prefix");
    assert_error(
        &team.call("EVERMIND.TOKEN vault sesame"),
        "NOPERM",
        "prefix",
    );

    let persist = "return redis.call('persist', KEYS[1])";
    assert_error(&usual.eval(persist, "vault", ""), "NOPERM", "`long_lease`");
}

fn permissions_and_prefixes_apply(cluster: &TestCluster) {
    let licence = cluster.licence("restricted", &json!({}));
    let mut usual = connect(cluster, &licence, json!({}));
    assert_eq!(usual.call("SET held v NX PX 600000"), Reply::ok());
    assert_eq!(cluster.redis(2).call("GET held"), Reply::Null, "tenants");

    let mut reader = connect(cluster, &licence, json!({ "permissions": ["read"] }));
    let mut team = connect(cluster, &licence, json!({ "prefix": "team/" }));
    for command in [
        "SET free v NX PX 1000",
        "GET held",
        "DEL held",
        "PEXPIRE held 1",
    ] {
        assert_error(&reader.call(command), "NOPERM", "acquire");
        assert_error(&team.call(command), "NOPERM", "prefix");
    }
    for command in [
        "EVAL return 0",
        "SCRIPT LOAD return",
        "EVALSHA 00 0",
        "SCRIPT EXISTS 00",
    ] {
        assert_error(&reader.call(command), "NOPERM", "acquire");
    }
    assert_eq!(team.call("SET team/a v NX PX 600000"), Reply::ok());
    assert_error(&team.call("DEL team/a held"), "NOPERM", "prefix");
    assert_eq!(usual.call("EXISTS team/a held free"), Reply::Integer(2));

    for command in [
        "SET long v NX",
        "SETNX long v",
        "SET long v NX EX 90000",
        "EXPIRE held 90000",
    ] {
        let reply = usual.call(command);
        let is_named = matches!(&reply, Reply::Error(text) if text.contains("`long_lease`"));
        assert!(is_named, "{command}: {reply:?}");
    }
    let mut holder = connect(
        cluster,
        &licence,
        json!({ "permissions": ["acquire", "long_lease"] }),
    );
    assert_eq!(holder.call("SET long v NX"), Reply::ok());
    assert_eq!(holder.call("PTTL long"), Reply::Integer(-1));
}

fn a_frozen_key_looks_held_and_its_holder_finishes(cluster: &TestCluster) {
    let mut redis = cluster.redis(2);
    assert_eq!(redis.call("SET sale/held a NX PX 600000"), Reply::ok());
    let freeze = json!({ "prefix": "sale/", "reason": "the sale" });
    let added = cluster.client(1).post("/v1/freezes", &freeze);
    assert_eq!(added.status, 200);
    for (command, expected) in [
        ("SET sale/free b NX PX 600000", Reply::Null),
        ("EXISTS sale/free", Reply::Integer(1)),
        ("PTTL sale/free", Reply::Integer(1_000)),
        ("DEL sale/free", Reply::Integer(0)),
        ("SET sale/held a IFEQ a PX 600000", Reply::ok()),
        ("PEXPIRE sale/held 600000", Reply::Integer(1)),
        ("DELEX sale/held IFEQ a", Reply::Integer(1)),
        ("PTTL sale/held", Reply::Integer(1_000)),
        ("SET sale/held a NX PX 600000", Reply::Null),
    ] {
        assert_eq!(redis.call(command), expected, "{command}");
    }
}

fn a_deleted_key_stops_working_on_an_open_connection(cluster: &TestCluster) {
    let licence = cluster.licence("leaked", &json!({}));
    let api_key = cluster.make_key(1, &licence);
    let mut redis = cluster.redis_with(3, &api_key);
    let mut watcher = cluster.redis_with(3, &api_key);
    assert_eq!(redis.call("SET k v NX PX 600000"), Reply::ok());
    assert_eq!(cluster.delete_key(1, &licence, &api_key).status, 204);
    assert_error(&redis.call("DEL k"), "WRONGPASS", "");
    // That reply shows that the node has applied the deletion.
    assert_error(&watcher.call("SENTINEL MASTERS"), "WRONGPASS", "");
    assert!(watcher.try_call(&["PING"]).is_err(), "it stays open");
    let mut other = connect(cluster, &licence, json!({}));
    assert_eq!(other.call("GET k"), Reply::text("v"));
}

fn a_refused_script_is_logged_and_counted(cluster: &TestCluster) {
    // `printf 'return cjson' | sha1sum`
    const SHA1: &str = "0b6115b66259b07c0f77dcb7800eec0f96555ac0";
    let mut redis = cluster.redis(1);
    assert_error(&redis.eval("return cjson", "", ""), "ERR", "cjson");
    assert_error(&redis.call(&format!("EVALSHA {SHA1} 0")), "ERR", "cjson");
    // A script's own error is no refusal.
    assert_error(&redis.eval("error('boom')", "", ""), "ERR", "boom");
    assert!(cluster.log_says(1, SHA1, LOG_TIMEOUT));
    let metrics = cluster.client(1).get("/metrics").to_string();
    let count = "\nevermind_redis_refused_scripts_total 2\n";
    assert!(metrics.contains(count), "{metrics}");
    let log = cluster.node(1).log_text();
    assert_eq!(log.matches("refused a script").count(), 1, "{log}");
}

fn a_redlock_client_with_several_nodes_is_logged(cluster: &TestCluster) {
    const HINT: &str = "not one for each node";
    let try_at = |node, value: &str| {
        let command = format!("SET redlock {value} NX PX 600000");
        cluster.redis(node).call(&command)
    };
    assert_eq!(try_at(1, "a-random-token-of-one-client"), Reply::ok());
    assert_eq!(try_at(2, "a-random-token-of-another"), Reply::Null);
    assert_eq!(try_at(3, "a-random-token-of-one-client"), Reply::Null);
    assert!(cluster.log_says(3, HINT, LOG_TIMEOUT));
    assert!(!cluster.node(3).log_text().contains("a-random-token"));
    assert!(!cluster.node(2).log_text().contains(HINT));
}
