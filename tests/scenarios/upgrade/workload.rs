//! Uses every lock feature that the previous version supports, at every node of a mixed cluster.
//!
//! Each request is sent to one node and retried at the others, once with an `Idempotency-Key` and
//! once as a numbered operation. So old nodes see retries of requests to new nodes, and vice versa.

use std::time::Duration;

use evermind_harness::cluster::NODES;
use evermind_harness::http::{Answer, Request};
use evermind_harness::waiter::Waiter;
use evermind_harness::{TestCluster, until};
use serde_json::{Value, json};

const HOUR_MS: u64 = 3_600_000;
const EXTEND_MS: u64 = 600_000;
/// The cluster keeps an outcome for 60 s. Older requests are not retried.
const RETRY_WINDOW: Duration = Duration::from_secs(45);

/// The mechanism that makes a retried request take effect once.
#[derive(Debug, Clone, Copy)]
enum Dedup {
    IdempotencyKey,
    Numbered,
}

pub(crate) struct Workload<'a> {
    cluster: &'a TestCluster,
    /// The fields that each feature adds to an acquire.
    features: Vec<Value>,
    /// The requests of the current stage, each with its first response.
    sent: Vec<(Request, Answer)>,
    /// The locks of the current stage: the key, the lock as first read, and how to release it.
    held: Vec<(String, Value, Dedup)>,
    /// A counter for unique keys and request ids.
    next: u64,
}

impl<'a> Workload<'a> {
    /// Opens a session. All nodes must run the previous version.
    pub(crate) fn new(cluster: &'a TestCluster) -> Self {
        let client = cluster.client(1);
        let session = client.post("/v1/sessions", &json!({ "ttl": HOUR_MS }));
        let features = vec![
            json!({}),
            json!({ "owner": "ann", "metadata": { "job": 7 } }),
            json!({ "mode": "shared" }),
            json!({ "limit": 5, "permits": 2 }),
            json!({ "session": session.text("id"), "lease": null }),
            json!({ "keys": [] }),
            json!({ "maxHold": 2 * HOUR_MS }),
            json!({ "lockDelay": 60_000 }),
        ];
        Self {
            cluster,
            features,
            sent: Vec::new(),
            held: Vec::new(),
            next: 0,
        }
    }

    /// Acquires locks and queues a waiter, calls `restart` for the node `id`, and then checks that
    /// every node has the same locks and outcomes as before.
    pub(crate) fn across(&mut self, id: u64, restart: impl FnOnce()) {
        for fields in self.features.clone() {
            for node in NODES {
                self.hold(node, &fields, Dedup::IdempotencyKey);
                self.hold(node, &fields, Dedup::Numbered);
            }
        }
        // The waiter's connection must survive the restart.
        let other = self.cluster.client(id % 3 + 1);
        let queue = format!("queue-{}", self.next);
        let token = other.take(&queue, "holder", HOUR_MS).token();
        let waiter = Waiter::send(
            &other,
            &acquire(&queue, "waiter", &json!({ "retryAttempts": 1_000 })),
        );
        let is_queued = |node| (self.cluster.client(node).waiting(&queue) == Some(1)).then_some(());
        until("the waiter is queued", RETRY_WINDOW, || is_queued(id));

        restart();

        assert_eq!(NODES.map(is_queued), [Some(()); 3], "the waiter is lost");
        assert_eq!(
            self.cluster.client(id).release(&queue, "holder").status,
            200
        );
        assert!(waiter.answer().token() > token);
        let mut sent = std::mem::take(&mut self.sent);
        sent.retain(|(_, first)| first.invoked.elapsed() < RETRY_WINDOW);
        for (request, first) in &sent {
            self.retry(id, request, first);
        }
        let held = std::mem::take(&mut self.held);
        for ((key, lock, dedup), node) in held.iter().zip(NODES.into_iter().cycle()) {
            self.assert_unchanged(key, lock);
            self.send(
                node,
                "/lock/release",
                &json!({ "key": key, "uuid": "u" }),
                *dedup,
            );
        }
        self.sent.clear();
        println!(
            "  kept across the restart: {} locks, {} outcomes, 1 waiter",
            held.len(),
            sent.len()
        );
    }

    /// Acquires and extends a new lock at one node. A shared lock or semaphore gets a second holder.
    fn hold(&mut self, node: u64, fields: &Value, dedup: Dedup) {
        let key = format!("lock-{}", self.next);
        let has = |field| fields.get(field).is_some();
        self.send(node, "/lock/acquire", &acquire(&key, "u", fields), dedup);
        let client = self.cluster.client(node % 3 + 1);
        let second = client.acquire(&acquire(&key, "second", fields));
        assert_eq!(
            second.status,
            if has("mode") || has("limit") {
                200
            } else {
                423
            },
            "{second}"
        );
        if has("session") {
            let keep_alive = json!({ "session": fields["session"] });
            let alive = client.post("/v1/sessions/keepalive", &keep_alive);
            assert_eq!(alive.status, 200, "{alive}");
            self.send(node, "/v1/sessions", &json!({ "ttl": HOUR_MS }), dedup);
        } else {
            let extend = json!({ "key": key, "uuid": "u", "extendBy": EXTEND_MS });
            self.send(node, "/lock/extend", &extend, dedup);
        }
        if has("maxHold") {
            assert_eq!(client.extend(&key, "u", 2 * HOUR_MS).code(), "max_hold");
        }
        if has("lockDelay") {
            let key = format!("{key}-delayed");
            client
                .acquire(&acquire(
                    &key,
                    "u",
                    &json!({ "lease": 1, "lockDelay": 60_000 }),
                ))
                .token();
            let wait = json!({ "retryAttempts": 1, "retryDelay": 20 });
            let delayed = self
                .cluster
                .client(node)
                .acquire(&acquire(&key, "second", &wait));
            assert_eq!(delayed.status, 423, "{delayed}");
        }
        let lock = client.get(&format!("/v1/locks/{key}")).json();
        self.held.push((key, lock, dedup));
    }

    /// Sends a request to one node, and retries it at the other two.
    fn send(&mut self, node: u64, path: &str, body: &Value, dedup: Dedup) {
        self.next += 1;
        let client = self.cluster.client(node);
        let id = format!("{:032x}", self.next);
        let request = client.request(path, body);
        let request = match dedup {
            Dedup::IdempotencyKey => request.with("Idempotency-Key", id),
            Dedup::Numbered => request
                .with("Evermind-Client", id)
                .with("Evermind-Operation", "1/1;open"),
        };
        let first = client.send(&request);
        assert!(first.status < 300, "node {node}, {path} {body}: {first}");
        for other in NODES.into_iter().filter(|other| *other != node) {
            self.retry(other, &request, &first);
        }
        self.sent.push((request, first));
    }

    /// A different fingerprint would give 422. A request that took effect twice would give another
    /// session, a longer lease, or a failed release.
    fn retry(&self, node: u64, request: &Request, first: &Answer) {
        let again = self.cluster.client(node).send(request);
        let outcome = |answer: &Answer| {
            let body = answer.json();
            (
                answer.status,
                body["fencingToken"].clone(),
                body["id"].clone(),
            )
        };
        assert_eq!(
            outcome(&again),
            outcome(first),
            "node {node}: {again}\nfirst: {first}"
        );
        let expires_in = again.json()["expiresIn"].as_u64().unwrap_or(0);
        assert!(
            expires_in <= HOUR_MS + EXTEND_MS,
            "node {node} extended twice: {again}"
        );
    }

    fn assert_unchanged(&self, key: &str, before: &Value) {
        for node in NODES {
            let now = self.cluster.client(node).get(&format!("/v1/locks/{key}"));
            assert_eq!(now.token(), before["fencingToken"], "node {node}: {now}");
            for field in "mode permits limit keys owner metadata holderCount fenceFrom".split(' ') {
                assert_eq!(
                    now.json()[field],
                    before[field],
                    "node {node}, {field}: {now}"
                );
            }
        }
    }
}

/// Returns the body of an acquire that does not wait, with `fields` added or replaced.
fn acquire(key: &str, uuid: &str, fields: &Value) -> Value {
    let mut body = json!({ "key": key, "uuid": uuid, "lease": HOUR_MS, "retryAttempts": 0 });
    let object = body.as_object_mut().expect("an object");
    object.extend(fields.as_object().expect("an object").clone());
    object.retain(|_, value| !value.is_null());
    if object.contains_key("keys") {
        object.remove("key");
        object["keys"] = json!([key, format!("{key}-too")]);
    }
    body
}
