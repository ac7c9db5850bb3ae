//! Provokes the actions and refusals that random clients reach in too few seeds.

mod trust_rules;

use evermind_lock::limits::ATTACHMENTS_PER_WAITER_MAX;
use http::Method;
use serde_json::{Value, json};

use super::{BOOTSTRAPPED_MS, Caller, Response, sleep_ms};
use crate::clients::Clients;
use crate::clock::date;
use crate::node::ADMIN_TOKEN;

const TENANT: &str = "rare";

/// An acquire has joined the queue after this time, in ms.
const QUEUED_MS: u64 = 100;

/// An acquire that does not wait, with additional or different fields from `more`.
fn acquire(key: &str, uuid: &str, more: &Value) -> Value {
    let mut body = json!({"key": key, "uuid": uuid, "retryAttempts": 0});
    for (name, value) in more.as_object().into_iter().flatten() {
        body[name] = value.clone();
    }
    body
}

/// Returns the body. Panics unless it has the error `code`, or is a success and `code` is empty.
#[track_caller]
fn expect(code: &str, (status, body): Response) -> Value {
    let is_expected = match code {
        "" => (200..300).contains(&status),
        _ => body["code"] == code,
    };
    assert!(is_expected, "expected {code:?}, but got {status} {body}");
    body
}

impl Caller {
    async fn acquire(&self, key: &str, uuid: &str, more: Value) -> Response {
        self.post("/lock/acquire", acquire(key, uuid, &more)).await
    }

    async fn extend(&self, key: &str) -> Response {
        let body = json!({"key": key, "uuid": "holder", "extendBy": 10_000});
        self.post("/lock/extend", body).await
    }

    async fn delete(&self, path: &str) -> Response {
        self.call(Method::DELETE, path, Value::Null).await
    }

    /// Starts a wait, runs `interruption`, and returns the response of the wait.
    async fn interrupt(&self, mut wait: Value, interruption: impl Future<Output = ()>) -> Response {
        wait["retryAttempts"] = json!(4);
        let waiting = self.spawn_acquire(wait);
        sleep_ms(QUEUED_MS).await;
        interruption.await;
        waiting.await.expect("the request does not panic")
    }
}

/// Provokes each rare refusal once. Only for a cluster without faults.
///
/// # Panics
/// If a response differs from the specification.
pub async fn refusals(clients: Clients) {
    sleep_ms(BOOTSTRAPPED_MS).await;
    // A spare node starts only now, and requests go to any node.
    let probe = Caller::new(&clients, TENANT, "none");
    for node in clients.net.nodes() {
        while probe
            .send(node, Method::GET, "/readyz", &Value::Null)
            .await
            .0
            != 200
        {
            sleep_ms(50).await;
        }
    }
    let enrolled = Caller::enrol(&clients, TENANT).await;
    let (caller, licence_key) = enrolled.expect("a healthy cluster issues API keys");
    locks(&caller).await;
    semaphores(&caller).await;
    sessions(&caller).await;
    api_keys(&caller, &licence_key).await;
    quota(&clients).await;
    logout(&caller).await;
    trust_rules::run(&clients).await;
}

/// Logs in to the console, and out at any node.
async fn logout(c: &Caller) {
    const PATH: &str = "/console/session";
    let browser = c.with_header("x-evermind-console", "1");
    let node = c.clients.any_node(&c.rng);
    let body = json!({"secret": c.secret});
    let login = browser.exchange(node, Method::POST, PATH, &body).await;
    let (head, _) = login.expect("a healthy cluster responds");
    let cookie = head.headers["set-cookie"]
        .to_str()
        .expect("a cookie is text");
    let (cookie, _) = cookie.split_once(';').expect("a cookie has attributes");
    expect("", browser.with_header("cookie", cookie).delete(PATH).await);
}

/// Leaves the lock `held` held.
async fn locks(c: &Caller) {
    let bounded = json!({"maxHold": 10_000});
    expect("", c.acquire("held", "holder", bounded).await);
    expect("max_hold", c.extend("held").await);
    let other_terms = json!({"maxHold": 20_000});
    expect(
        "uuid_in_use",
        c.acquire("held", "holder", other_terms).await,
    );
    let path = "/v1/waiters/999999?key=held";
    expect("waiter_not_found", c.delete(path).await);
    let path = "/v1/locks?key=held&fencingToken=999999";
    expect("token_mismatch", c.delete(path).await);

    expect("", c.acquire("short", "holder", json!({})).await);
    let too_long = json!({"key": "short", "uuid": "holder", "lease": 86_400_001});
    expect("forbidden", c.post("/lock/extend", too_long).await);

    let shared = json!({"mode": "shared"});
    expect("", c.acquire("read", "holder", shared).await);
    expect(
        "would_deadlock",
        c.acquire("read", "holder", json!({})).await,
    );

    // One more request than a queue entry takes.
    let wait = acquire("held", "crowd", &json!({"retryAttempts": 1}));
    for _ in 0..ATTACHMENTS_PER_WAITER_MAX {
        c.spawn_acquire(wait.clone());
    }
    sleep_ms(QUEUED_MS).await;
    expect("limit_reached", c.post("/lock/acquire", wait).await);

    // The client settles an operation whose acquire still waits.
    let numbered = c.with_header("evermind-client", &"f".repeat(32));
    let first = numbered.with_header("evermind-operation", "1/1;open");
    let second = numbered.with_header("evermind-operation", "2/2");
    let unknown = second.acquire("next", "holder", json!({}));
    expect("client_expired", unknown.await);
    let settle = async { drop(second.acquire("next", "holder", json!({})).await) };
    let wait = acquire("held", "settled", &Value::Null);
    expect("operation_stale", first.interrupt(wait, settle).await);
}

async fn semaphores(c: &Caller) {
    let of = |limit: u64| json!({"limit": limit});
    expect("kind_mismatch", c.acquire("held", "other", of(3)).await);
    expect("", c.acquire("pool", "holder", of(3)).await);
    expect("limit_mismatch", c.acquire("pool", "other", of(4)).await);
    let lower = async { drop(c.call(Method::PATCH, "/v1/locks?key=pool", of(2)).await) };
    let wait = acquire("pool", "large", &json!({"limit": 3, "permits": 3}));
    expect("limit_mismatch", c.interrupt(wait, lower).await);
}

async fn sessions(c: &Caller) {
    let (once, request_body) = (c.with_header("idempotency-key", "s"), json!({"ttl": 5_000}));
    expect("", once.post("/v1/sessions", request_body.clone()).await);
    let opened = expect("", once.post("/v1/sessions", request_body).await);
    let session = json!({"session": opened["id"]});
    expect("", c.acquire("tied", "holder", session.clone()).await);
    expect("session_lock", c.extend("tied").await);
    expect("", c.post("/v1/sessions/keepalive", session.clone()).await);
    let name = opened["name"].as_str().expect("a session has a name");
    let close = async { drop(c.delete(&format!("/v1/sessions/{name}")).await) };
    let wait = acquire("held", "tied", &session);
    expect("session_not_found", c.interrupt(wait, close).await);
    for path in ["/v1/sessions/keepalive", "/v1/sessions/close"] {
        expect("session_not_found", c.post(path, session.clone()).await);
    }
}

async fn api_keys(c: &Caller, licence_key: &Value) {
    let expires_s = c.now_ms() / 1_000 + 2;
    let request_body = json!({
        "licenceKey": licence_key, "expires": date(expires_s), "permissions": ["acquire"],
    });
    let limited = c.with_new_key(request_body).await;
    let limited = limited.expect("a healthy cluster issues API keys");
    let path = "/v1/locks?key=held&fencingToken=1";
    expect("forbidden", limited.delete(path).await);
    let read = limited.call(Method::GET, "/v1/locks/held", Value::Null);
    expect("forbidden", read.await);
    // One request waits when its API key expires. Others are on their way to the log.
    let wait = acquire("held", "expires", &json!({"retryAttempts": 6}));
    let waiting = limited.spawn_acquire(wait);
    sleep_ms(expires_s * 1_000 - 8 - c.now_ms()).await;
    for _ in 0..8 {
        limited.spawn_acquire(acquire("held", "late", &Value::Null));
        sleep_ms(1).await;
    }
    expect("unauthorized", waiting.await.expect("no panic"));
}

/// Uses up the quota of a licence, and revokes the licence while a request waits.
async fn quota(clients: &Clients) {
    let admin = Caller::new(clients, TENANT, ADMIN_TOKEN);
    let request_body = json!({"name": "small", "identity": TENANT, "limit": 2});
    let licence = expect("", admin.post("/admin/licences", request_body).await);
    let c = admin.with_new_key(json!({"licenceKey": licence["licenceKey"]}));
    let c = c.await.expect("a healthy cluster issues API keys");
    expect("", c.acquire("metered", "holder", json!({})).await);
    let id = licence["id"].as_str().expect("a licence has an id");
    let revoke = async {
        let path = format!("/admin/licences/{id}");
        let update = admin.call(Method::PATCH, &path, json!({"limit": 1}));
        expect("", update.await);
        expect("quota_exceeded", c.acquire("more", "late", json!({})).await);
        expect("", admin.delete(&path).await);
    };
    let wait = acquire("metered", "revoked", &Value::Null);
    expect("licence_inactive", c.interrupt(wait, revoke).await);
}
