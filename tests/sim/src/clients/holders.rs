//! A reader, writer or permit holder that records when it relied on its grant, and uses a fenced
//! store.

use std::time::Duration;

use evermind_checker::history::Hold;
use evermind_checker::history::mode::Mode;
use http::Method;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::Clients;
use super::exchange::Exchange;
use crate::node::{API_KEY, NODES};
use crate::rng::Rng;

const LOCK: &str = "read-write";
const SEMAPHORE: &str = "semaphore";
const LIMIT: u64 = 5;
/// The request timeout, which is longer than this client's usual waits.
const PATIENCE: Duration = Duration::from_secs(4);

pub(super) async fn work(clients: &Clients, number: u64, rng: Rng) {
    let mut holder = Holder {
        clients,
        exchange: Exchange::new(clients, number),
        rng,
    };
    clients.recorder.with(|history| {
        history
            .unrecorded
            .extend([LOCK, SEMAPHORE].map(str::to_owned));
    });
    for round in (0..u64::MAX).take_while(|_| !clients.is_over()) {
        holder.cycle(&format!("holder-{number}-{round}")).await;
        holder.pause().await;
    }
}

struct Holder<'a> {
    clients: &'a Clients,
    exchange: Exchange<'a>,
    rng: Rng,
}

impl Holder<'_> {
    /// Acquires, works and releases. Some leases end during the work.
    async fn cycle(&mut self, uuid: &str) -> Option<()> {
        let permits = self.rng.chance(300).then(|| self.rng.between(1, 4));
        let key = if permits.is_some() { SEMAPHORE } else { LOCK };
        let lease_ms = self.rng.between(100, 1_500);
        let mut body = json!({ "key": key, "uuid": uuid, "lease": lease_ms, "retryDelay": 200 });
        let mut mode = Mode::Exclusive;
        if let Some(permits) = permits {
            (body["permits"], body["limit"]) = (json!(permits), json!(LIMIT));
            mode = Mode::Permits {
                permits,
                limit: LIMIT,
            };
        } else if self.rng.chance(600) {
            body["mode"] = json!("shared");
        } else if self.rng.chance(300) {
            mode = Mode::Downgraded;
        }
        let first = self.acquire(&body, mode).await?;
        self.use_grant(first.clone()).await;
        if mode == Mode::Downgraded {
            body["mode"] = json!("shared");
            let mut reader = self.acquire(&body, mode).await?;
            // Otherwise the lease had ended, and this is a new grant.
            if reader.token == first.token {
                reader.left_ms += (reader.asked.0 - first.asked.0) / 1_000_000;
                reader.asked = first.asked;
            }
            self.use_grant(reader).await;
        }
        self.post("/lock/release", &json!({ "key": key, "uuid": uuid }))
            .await
            .map(drop)
    }

    /// `mode` is used unless the request is for a shared lock.
    async fn acquire(&mut self, body: &Value, mut mode: Mode) -> Option<Hold> {
        let asked = self.clients.now();
        let reply = self.post("/lock/acquire", body).await?;
        let number = |field: &str| reply[field].as_u64().expect("the contract has this field");
        if body["mode"] == "shared" {
            mode = Mode::Shared {
                fence_from: number("fenceFrom"),
            };
        }
        let now = self.clients.now();
        Some(Hold {
            key: body["key"].as_str()?.to_owned(),
            uuid: body["uuid"].as_str()?.to_owned(),
            token: number("fencingToken"),
            mode,
            asked,
            left_ms: number("waited") + number("expiresIn"),
            acked: now,
            ended: now,
        })
    }

    async fn use_grant(&mut self, mut hold: Hold) {
        let Clients {
            stores, recorder, ..
        } = self.clients;
        for _ in 0..3 {
            self.pause().await;
            let fence_from = match hold.mode {
                Mode::Shared { fence_from } => Some(fence_from),
                Mode::Exclusive | Mode::Downgraded => None,
                // The tokens of a semaphore do not order its holders.
                Mode::Permits { .. } => continue,
            };
            recorder.write(stores.write(
                &hold.key,
                &hold.uuid,
                hold.token,
                fence_from,
                self.clients.now(),
            ));
        }
        hold.ended = self.clients.now();
        recorder.with(|history| history.holds.push(hold));
    }

    async fn pause(&self) {
        sleep(Duration::from_millis(self.rng.between(1, 300))).await;
    }

    async fn post(&mut self, path: &str, body: &Value) -> Option<Value> {
        let request = (Method::POST, path, Some(body));
        let (status, reply) = self
            .exchange
            .call(self.rng.pick(&NODES), request, API_KEY, PATIENCE)
            .await?;
        (status == 200).then_some(reply)
    }
}
