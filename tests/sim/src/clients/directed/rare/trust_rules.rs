//! The life of a trust rule: its tokens expire, its signing key changes, it is replaced and deleted.

use http::Method;
use serde_json::{Value, json};

use super::{QUEUED_MS, TENANT, acquire, date, expect};
use crate::clients::Clients;
use crate::clients::directed::{Caller, sleep_ms};
use crate::clients::tokens::Rule;
use crate::node::ADMIN_TOKEN;

const LOCK: &str = "ruled";
/// The end of a token that outlasts the script, in seconds after the start of the simulation.
const LATE_S: u64 = 3_600;

impl Caller {
    fn with_token(&self, secret: String) -> Self {
        Self {
            secret,
            ..self.clone()
        }
    }

    /// Creates a rule, and returns the id of its API key.
    async fn create_rule(&self, rule: &Rule, replaces: &Value) -> Value {
        let (path, body) = rule.request(json!({"replaces": replaces}));
        expect("", self.post(&path, body).await)["id"].take()
    }

    async fn release(&self, uuid: &str) {
        let body = json!({"key": LOCK, "uuid": uuid});
        expect("", self.post("/lock/release", body).await);
    }

    /// Also puts the token into the cache of every node.
    async fn expect_accepted_everywhere(&self) {
        for node in self.clients.net.nodes() {
            let read = self.send(node, Method::GET, "/v1/locks", &Value::Null);
            let (status, body) = read.await;
            assert_eq!(status, 200, "node {node} refuses a valid token: {body:?}");
        }
    }

    async fn expect_refused_everywhere(&self, what: &str) {
        // The checker reports any log entry for this lock, because no recorded client asks for it.
        let body = acquire("never", "intruder", &Value::Null);
        for node in self.clients.net.nodes() {
            let (status, _) = self.send(node, Method::POST, "/lock/acquire", &body).await;
            assert_eq!(status, 401, "node {node} does not refuse {what}");
        }
    }
}

pub(super) async fn run(clients: &Clients) {
    let admin = Caller::new(clients, TENANT, ADMIN_TOKEN);
    let request_body = json!({"name": "ruled", "identity": TENANT});
    let licence = expect("", admin.post("/admin/licences", request_body).await);
    let licence = licence["id"].as_str().expect("a licence has an id");
    let rule = Rule::new(licence, 1);
    let key = admin.create_rule(&rule, &Value::Null).await;
    expiry(&admin, &rule).await;
    let (path, equal) = rule.request(json!({}));
    expect("cluster_conflict", admin.post(&path, equal).await);
    let (path, different) = rule.narrow_request(json!({"permissions": ["read"]}));
    expect("cluster_conflict", admin.post(&path, different).await);
    for token in rule.invalid_tokens(LATE_S) {
        let intruder = admin.with_token(token);
        intruder.expect_refused_everywhere("an invalid token").await;
    }
    let rule = rotation(&admin, &rule, &key).await;

    // A replacement and a deletion both make the waiting clients send their tokens again.
    let wait = || acquire(LOCK, "last", &Value::Null);
    let c = admin.with_token(rule.token(LATE_S));
    c.expect_accepted_everywhere().await;
    let successor = Rule::new(licence, 2);
    let mut new_key = Value::Null;
    let replace = async {
        let terms = json!({"replaces": key, "permissions": ["acquire", "read", "force"]});
        let (path, body) = successor.request(terms);
        new_key = expect("", admin.post(&path, body).await)["id"].take();
    };
    expect("not_ready", c.interrupt(wait(), replace).await);
    // A node that has not applied the change would propose the request, for the log to refuse.
    sleep_ms(QUEUED_MS).await;
    c.expect_refused_everywhere("a replaced rule").await;

    let c = admin.with_token(successor.token(LATE_S));
    c.expect_accepted_everywhere().await;
    let new_key = new_key.as_str().expect("a rule has an id");
    let path = format!("/admin/licences/{licence}/keys/{new_key}");
    let delete = async { drop(expect("", admin.delete(&path).await)) };
    expect("not_ready", c.interrupt(wait(), delete).await);
    sleep_ms(QUEUED_MS).await;
    c.expect_refused_everywhere("a deleted rule").await;
    succession(&admin, &Rule::new(licence, 3)).await;
}

/// A rule expires during a wait, and a rule that was added meanwhile accepts the token.
async fn succession(admin: &Caller, rule: &Rule) {
    let expires = date(admin.now_ms() / 1_000 + 2);
    let (path, trial) = rule.narrow_request(json!({"expires": expires}));
    expect("", admin.post(&path, trial).await);
    let c = admin.with_token(rule.token(LATE_S));
    c.expect_accepted_everywhere().await;
    let wait = acquire(LOCK, "trial", &json!({"retryDelay": 1_000}));
    let add = async { drop(admin.create_rule(rule, &Value::Null).await) };
    expect("not_ready", c.interrupt(wait, add).await);
    c.expect_accepted_everywhere().await;
}

/// A lock and a wait outlive their token. Leaves the lock held by `second`.
async fn expiry(admin: &Caller, rule: &Rule) {
    let end_s = admin.now_ms() / 1_000 + 2;
    let c = admin.with_token(rule.token(end_s));
    // No pause: a node must also know a rule that another node has just created.
    c.expect_accepted_everywhere().await;
    expect("", c.acquire(LOCK, "first", json!({"lease": 9_000})).await);
    let patient = json!({"lease": 9_000, "retryAttempts": 10, "retryDelay": 500});
    let waiting = c.spawn_acquire(acquire(LOCK, "second", &patient));
    sleep_ms(end_s * 1_000 + QUEUED_MS - c.now_ms()).await;
    c.expect_refused_everywhere("an expired token").await;
    admin.with_token(rule.token(LATE_S)).release("first").await;
    expect("", waiting.await.expect("no panic"));
}

/// A wait outlives the signing key of its token. Leaves the lock held, and returns the new rule.
async fn rotation(admin: &Caller, rule: &Rule, key: &Value) -> Rule {
    let c = admin.with_token(rule.token(LATE_S));
    c.expect_accepted_everywhere().await;
    let rotated = rule.rotated();
    let rotate = async {
        assert_eq!(admin.create_rule(&rotated, key).await, *key);
        let renewed = admin.with_token(rotated.token(LATE_S));
        renewed.expect_accepted_everywhere().await;
        renewed.release("second").await;
    };
    let wait = acquire(LOCK, "third", &json!({"lease": 9_000}));
    expect("", c.interrupt(wait, rotate).await);
    c.expect_refused_everywhere("a replaced signing key").await;
    rotated
}
