//! A client that shares locks: readers and writers, permits of a semaphore, several locks at once,
//! and locks of a session.
//!
//! The checker replays each of its requests from the log. It reuses uuids at random, so it cannot
//! track its grants; [`super::holders`] use the same locks and do track them.

use std::time::Duration;

use http::Method;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::Clients;
use super::exchange::Exchange;
use crate::node::{ADMIN_TOKEN, API_KEY, IDENTITY, NODES};
use crate::rng::Rng;
use crate::trace;

/// The keys that this client uses. All other keys are exclusive locks.
const KEYS: [&str; 5] = ["read-write", "semaphore", POOL, "left", "right"];
/// A semaphore whose limit is changed while it is in use.
const POOL: &str = "pool";
/// The request timeout, which is longer than this client's usual waits.
const PATIENCE: Duration = Duration::from_secs(4);

pub(super) async fn work(clients: &Clients, number: u64, rng: Rng) {
    let mut sharer = Sharer {
        clients,
        exchange: Exchange::new(clients, number),
        number,
        rng,
        sessions: Vec::new(),
    };
    let recorder = &clients.recorder;
    recorder.with(|history| history.unrecorded.extend(KEYS.map(str::to_owned)));
    while !clients.is_over() {
        sharer.step().await;
        sleep(Duration::from_millis(sharer.rng.between(0, 400))).await;
    }
}

struct Sharer<'a> {
    clients: &'a Clients,
    exchange: Exchange<'a>,
    number: u64,
    rng: Rng,
    /// The sessions that it has opened, which may have expired.
    sessions: Vec<String>,
}

impl Sharer<'_> {
    async fn step(&mut self) {
        let key = self.rng.pick(&KEYS);
        let uuid = format!("sharer-{}-{}", self.number, self.rng.between(1, 4));
        match self.rng.between(0, 10) {
            0..=4 => self.acquire(key, &uuid).await,
            5..=6 => {
                let body = json!({ "key": key, "uuid": uuid });
                self.call(Method::POST, "/lock/release", Some(&body)).await;
            }
            7 => {
                let by_ms = self.rng.between(1, 30_000);
                let body = json!({ "key": key, "uuid": uuid, "extendBy": by_ms });
                self.call(Method::POST, "/lock/extend", Some(&body)).await;
            }
            8 => {
                let ttl_ms = 1_000 * self.rng.between(1, 4);
                let body = json!({ "ttl": ttl_ms, "owner": format!("sharer-{}", self.number) });
                // Few names, so that some requests are repeated.
                self.exchange.next_name = self
                    .rng
                    .chance(500)
                    .then(|| format!("{}-{ttl_ms}", self.number));
                let opened = self.call(Method::POST, "/v1/sessions", Some(&body)).await;
                let id = opened.and_then(|session| Some(session["id"].as_str()?.to_owned()));
                self.sessions.extend(id);
            }
            9 => self.use_session().await,
            _ => self.set_limit().await,
        }
    }

    /// Uses the admin token, because the API key lacks the permission.
    async fn set_limit(&mut self) {
        let path = format!("/admin/locks/{IDENTITY}/{POOL}");
        let body = json!({ "limit": self.rng.between(2, 8) });
        let request = (Method::PATCH, path.as_str(), Some(&body));
        self.send(request, ADMIN_TOKEN).await;
    }

    async fn acquire(&mut self, key: &str, uuid: &str) {
        let mut body = json!({ "uuid": uuid, "retryDelay": 100 });
        body["retryAttempts"] = json!(self.rng.between(0, 20));
        if self.rng.chance(100) {
            body["fifo"] = json!(true);
        }
        let other = self.rng.pick(&KEYS);
        if other != key && self.rng.chance(500) {
            // Sometimes refused: a multi-key request cannot include a semaphore.
            body["keys"] = json!([key, other]);
        } else {
            body["key"] = json!(key);
        }
        if body.get("keys").is_some() {
            // Multi-key requests are always exclusive.
        } else if key == "semaphore" || key == POOL {
            // Now and then two clients disagree about the limit.
            body["limit"] = json!(if self.rng.chance(20) { 6 } else { 5 });
            body["permits"] = json!(self.rng.between(1, 4));
        } else if self.rng.chance(700) {
            body["mode"] = json!("shared");
        } else if self.rng.chance(300) {
            body["lockDelay"] = json!(self.rng.between(1, 2_000));
        }
        let session = self.sessions.last().filter(|_| self.rng.chance(300));
        match session {
            Some(session) => body["session"] = json!(session),
            None => body["lease"] = json!(self.rng.between(50, 4_000)),
        }
        if self.rng.chance(200) {
            body["maxHold"] = json!(self.rng.between(4_000, 6_000));
        }
        self.call(Method::POST, "/lock/acquire", Some(&body)).await;
    }

    async fn use_session(&mut self) {
        let Some(id) = self.sessions.last().cloned() else {
            return;
        };
        let body = json!({ "session": id });
        if self.rng.chance(700) {
            self.call(Method::POST, "/v1/sessions/keepalive", Some(&body))
                .await;
        } else {
            self.call(Method::POST, "/v1/sessions/close", Some(&body))
                .await;
            self.sessions.pop();
        }
    }

    async fn call(&mut self, method: Method, path: &str, body: Option<&Value>) -> Option<Value> {
        self.send((method, path, body), API_KEY).await
    }

    async fn send(
        &mut self,
        (method, path, body): (Method, &str, Option<&Value>),
        secret: &str,
    ) -> Option<Value> {
        let node = self.rng.pick(&NODES);
        let request = (method.clone(), path, body);
        let answered = self.exchange.call(node, request, secret, PATIENCE);
        let (status, body) = answered.await?;
        trace!(
            self.clients.trace,
            "sharer {} at node {node}: {method} {path} -> {status}", self.number
        );
        (status < 300).then_some(body)
    }
}
