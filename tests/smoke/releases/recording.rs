//! Records the archive of a release: a cluster with every kind of lock and account.

use std::fs;
use std::path::Path;

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::node::{ADMIN_TOKEN, API_KEY, Node};
use super::tar;
use crate::harness::jwt::Key;

/// Fields that depend on the time or the request, or that are prose.
const UNSTABLE: &[&str] = &[
    "clusterMs",
    "completeSince",
    "completeSinceMs",
    "delay",
    "detail",
    "eventCursor",
    "expiresIn",
    "forecast",
    "frozenFor",
    "heldFor",
    "maxHoldLeft",
    "message",
    "now",
    "openFor",
    "requestId",
    "title",
    "waited",
];

/// Leases are long because cluster time continues at each start.
const COMMANDS: &[&str] = &[
    "lock acquire leased/plain --lease 24h --uuid plain --owner ann --metadata {\"job\":7}",
    "lock acquire leased/bounded --lease 12h --owner bob --max-hold 24h --lock-delay 5s --fifo",
    "lock acquire leased/shared --lease 24h --owner ann --shared",
    "lock acquire leased/shared --lease 24h --owner bob --shared",
    "lock acquire leased/semaphore --lease 24h --owner ann --limit 3 --permits 2",
    "lock limit leased/semaphore 5",
    "lock acquire closed --lease 24h --uuid closed --owner ann",
    "lock release closed --uuid closed --after 12h",
    "lock acquire broken --lease 24h --uuid broken --owner ann",
    "lock break broken --yes --reason hangs",
    "lock acquire released --lease 24h --uuid released --owner ann",
    "lock release released --uuid released --outcome failure --message disk-full",
    "lock acquire --any-of leased/plain leased/member --lease 24h --owner ann",
    "lock acquire leased/long --lease 300d --owner ann",
    "lock acquire leased/endless --lease 1h --uuid endless --owner ann",
    "lock extend leased/endless --uuid endless --lease forever",
    "freeze add leased/long --reason repair --owner ann",
    "freeze add --prefix frozen/ --reason sale --owner bob --until 300d",
];

pub(super) fn record(archive: &Path) {
    let node = Node::prepare();
    node.bootstrap();
    let requests = populate(&node);
    node.run("backup save backup");

    // The stop writes a checkpoint. The entries after it are only in the log.
    node.stop(Signal::SIGTERM);
    node.start();
    node.run("lock acquire last --lease 24h --owner ann");
    node.stop(Signal::SIGKILL);

    // A copy responds, so that the archive has the state before these requests.
    let (copy, data) = (Node::prepare(), node.dir().join("data.tar.gz"));
    tar("-cz", &data, node.dir(), &["data"]);
    tar("-xz", &data, copy.dir(), &[]);
    copy.start();
    let exchange = |request: &Value| {
        let mut response = copy.respond(request);
        remove_unstable(&mut response);
        json!({ "request": request, "response": response })
    };
    let exchanges: Vec<Value> = requests.iter().map(exchange).collect();
    let text = serde_json::to_string_pretty(&exchanges).unwrap();
    fs::write(node.dir().join("exchanges.json"), text).unwrap();
    let members = ["data", "backup", "exchanges.json"];
    tar("-cz", archive, node.dir(), &members);
}

/// Creates the state, and returns the requests that show it.
fn populate(node: &Node) -> Vec<Value> {
    let get = |bearer: &str, path: &str| json!({ "bearer": bearer, "path": path });
    let post = |bearer: &str, path: &str, body: Value| json!({ "bearer": bearer, "path": path, "body": body });
    let acquire = |bearer: &str, key: &str| {
        let body = json!({ "key": key, "uuid": "new", "lease": 86_400_000, "retryAttempts": 0 });
        post(bearer, "/lock/acquire", body)
    };
    let succeed = |request: &Value| {
        let response = node.respond(request);
        assert!(response["status"].as_u64() < Some(300), "{response}");
        response["body"].clone()
    };

    for words in COMMANDS {
        node.run(words);
    }
    let session = node.run("session open --ttl 24h --owner worker");
    node.run(&format!("lock acquire session --session {session}"));
    let keys = json!({ "keys": ["leased/a", "leased/b"], "uuid": "multi", "lease": 86_400_000 });
    let mut multi_key = post(API_KEY, "/lock/acquire", keys);
    multi_key["idempotencyKey"] = "once".into();
    succeed(&multi_key);

    let licence = json!({ "name": "team", "limit": 100, "period": "none" });
    let licence = succeed(&post(ADMIN_TOKEN, "/admin/licences", licence));
    let key = json!({ "licenceKey": licence["licenceKey"], "name": "ci", "prefix": "ci/" });
    let key = succeed(&post(API_KEY, "/api-key", key));
    let scoped = key["apiKey"].as_str().unwrap();
    succeed(&acquire(scoped, "ci/build"));

    let token = trust_token(node, licence["id"].as_str().unwrap());
    succeed(&acquire(&token, "by-token"));
    let set = json!({ "redis": "SET redis value NX PX 86400000" });
    assert_eq!(node.respond(&set), "OK");

    let locks = "plain bounded shared semaphore a b member long endless".split(' ');
    let reads = locks.map(|key| get(API_KEY, &format!("/v1/locks?key=leased/{key}")));
    let usage = format!("/admin/licences/{}/usage", licence["id"].as_str().unwrap());
    let release = |key: &str, uuid: &str| {
        let body = json!({ "key": key, "uuid": uuid });
        post(API_KEY, "/lock/release", body)
    };
    let keep_alive = json!({ "session": session });
    let others = [
        get(API_KEY, "/v1/locks"),
        get(API_KEY, "/v1/sessions"),
        get(API_KEY, "/v1/freezes"),
        get(scoped, "/v1/locks?prefix=ci/"),
        get(&token, "/v1/locks?key=by-token"),
        get(API_KEY, "/v1/history?key=released"),
        json!({ "redis": "GET redis" }),
        get(ADMIN_TOKEN, &usage),
        get(ADMIN_TOKEN, "/admin/audit"),
        multi_key,
        post(API_KEY, "/v1/sessions/keepalive", keep_alive),
        acquire(scoped, "outside"),
        acquire(API_KEY, "closed"),
        acquire(API_KEY, "frozen/web"),
        acquire(API_KEY, "released"),
        release("broken", "broken"),
        release("leased/plain", "plain"),
    ];
    reads.chain(others).collect()
}

/// Creates a trust rule in `licence`, and returns a token for it that expires in 2100.
fn trust_token(node: &Node, licence: &str) -> String {
    const ISSUER: &str = "https://issuer.invalid";
    let key = Key::new("one", "ES256");
    let jwks = json!({ "keys": [key.jwk()] }).to_string();
    fs::write(node.dir().join("jwks"), jwks).unwrap();
    node.run(&format!(
        "keys create --licence {licence} --issuer {ISSUER} --audience evermind \
         --subject repo:acme/* --claim ref=main --jwks jwks"
    ));
    let claims = json!({ "iss": ISSUER, "aud": "evermind", "sub": "repo:acme/app", "ref": "main",
        "exp": 4_102_444_800_u64 });
    key.sign(&claims)
}

fn remove_unstable(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|name, _| !UNSTABLE.contains(&name.as_str()));
            fields.values_mut().for_each(remove_unstable);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_unstable),
        _ => {}
    }
}
