//! A client that freezes the locks of the other clients, as an operator and with API keys.
//!
//! In the first tenant it never freezes every key, because the checks of liveness need locks that
//! can be granted.

use std::sync::atomic::Ordering;
use std::time::Duration;

use evermind_checker::history::NO_EXPIRY;
use evermind_checker::history::freezes::{FreezeCall, FreezeOp};
use evermind_lock::freeze::FreezeTarget;
use evermind_lock::names::Key;
use http::Method;

use super::{BOOTSTRAPPED_MS, cycles, sleep_ms};
use crate::clients::exchange::Exchange;
use crate::clients::{Clients, LICENSED_TENANT};
use crate::node::{ADMIN_TOKEN, TENANT};
use crate::rng::Rng;
use crate::trace;

/// The timeout of a request. It is short, so that one silent node does not stop all changes.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The most targets that are frozen at once, so that most requests still get their locks.
const FROZEN_MAX: usize = 3;

/// The targets. A final `*` marks a prefix. The first [`COMMON`] are in use in every tenant.
const TARGETS: [&str; 16] = [
    "shared-*",
    "shared-1*",
    "shared-1-left",
    "shared-1-middle",
    "shared-right",
    "shared-1-read-write",
    "shared-1-pool",
    "shared-1",
    "shared-2",
    "shared-semaphore",
    "member-*",
    "member-1000-a",
    "member-1001-b",
    "long-*",
    "burst-*",
    "redis",
];
const COMMON: usize = 7;

/// A tenant, and one of its targets.
type Place = (&'static str, &'static str);

struct Freezer<'a> {
    clients: &'a Clients,
    rng: Rng,
    /// The places that may be frozen, oldest first.
    frozen: Vec<Place>,
    reasons_made: u64,
}

/// Changes freezes until the clients are told to finish, and then removes them.
pub async fn work(clients: Clients) {
    let mut freezer = Freezer::new(&clients, "freezer");
    sleep_ms(BOOTSTRAPPED_MS).await;
    while !clients.is_over() {
        freezer.step().await;
        sleep_ms(freezer.rng.between(50, 600)).await;
    }
    for place in freezer.frozen.clone() {
        freezer.remove(place).await;
    }
}

/// Freezes one key of the first tenant without an end. Retries until that is confirmed.
pub async fn freeze_key(clients: Clients, key: &'static str) {
    let mut freezer = Freezer::new(&clients, key);
    while !clients.is_over() && !freezer.add((TENANT, key), NO_EXPIRY, true).await {
        sleep_ms(200).await;
    }
}

fn target(text: &str) -> FreezeTarget {
    let key = |text| Key::new(text).expect("a valid key");
    match text.strip_suffix('*') {
        Some("") => FreezeTarget::All,
        Some(prefix) => FreezeTarget::Prefix(key(prefix)),
        None => FreezeTarget::Key(key(text)),
    }
}

impl<'a> Freezer<'a> {
    fn new(clients: &'a Clients, name: &str) -> Self {
        Self {
            clients,
            rng: clients.rng.named(name),
            frozen: Vec::new(),
            reasons_made: 0,
        }
    }

    fn any_place(&self) -> Place {
        // An operator cannot freeze a tenant before it has a licence.
        let has_cycles = self.clients.has_cycles.load(Ordering::Relaxed);
        let rng = &self.rng;
        let (tenant, targets) = if has_cycles && rng.chance(400) {
            (cycles::TENANT, &TARGETS[..COMMON])
        } else if self.clients.issued.has_api_key() && rng.chance(300) {
            (LICENSED_TENANT, &TARGETS[..])
        } else {
            return (TENANT, rng.pick(&TARGETS));
        };
        let is_all = rng.chance(200);
        (tenant, if is_all { "*" } else { rng.pick(targets) })
    }

    async fn step(&mut self) {
        let any = self.any_place();
        let oldest = self.frozen.first().copied().unwrap_or(any);
        let duration_ms = if self.rng.chance(600) {
            self.rng.between(1, 1_500)
        } else {
            NO_EXPIRY
        };
        let replaces = self.rng.chance(600);
        match self.rng.between(0, 9) {
            0 => drop(self.call(any, FreezeOp::List).await),
            1 => drop(self.call((any.0, "*"), FreezeOp::List).await),
            2 => {
                self.add(oldest, duration_ms, replaces).await;
            }
            3..8 if self.frozen.len() < FROZEN_MAX => {
                self.add(any, duration_ms, replaces).await;
            }
            _ => self.remove(oldest).await,
        }
    }

    /// Returns `true` if the freeze is confirmed.
    async fn add(&mut self, place: Place, duration_ms: u64, replaces: bool) -> bool {
        self.reasons_made += 1;
        let op = FreezeOp::Add {
            reason: format!("incident {}", self.reasons_made),
            duration_ms,
            replaces,
        };
        let call = self.call(place, op).await;
        if (call.is_decided() || call.is_unknown()) && !self.frozen.contains(&place) {
            self.frozen.push(place);
        }
        call.is_confirmed()
    }

    /// Also removes an expired freeze, because that shows the checker when it had ended.
    async fn remove(&mut self, place: Place) {
        if self.call(place, FreezeOp::Remove).await.is_decided() {
            self.frozen.retain(|other| *other != place);
        }
    }

    /// Sends a request to a random node, and records it.
    async fn call(&self, (tenant, text): Place, op: FreezeOp) -> FreezeCall {
        let clients = self.clients;
        // A tenant's API key may be revoked, or lack the permission. Its prefix would filter a list.
        let may_use_key = tenant == TENANT || tenant == LICENSED_TENANT && op != FreezeOp::List;
        let (path, secret) = if may_use_key && !clients.is_over() && self.rng.chance(500) {
            let key = clients
                .issued
                .api_key_of(tenant == LICENSED_TENANT, clients.now());
            ("/v1/freezes".to_owned(), key.secret)
        } else {
            (format!("/admin/freezes/{tenant}"), ADMIN_TOKEN.to_owned())
        };
        let method = match op {
            FreezeOp::Add { .. } => Method::POST,
            FreezeOp::Remove => Method::DELETE,
            FreezeOp::List => Method::GET,
        };
        let applied = || clients.applied.load(Ordering::Relaxed);
        let mut call = FreezeCall {
            tenant: tenant.to_owned(),
            is_first_tenant: tenant == TENANT,
            target: target(text),
            op,
            invoked: clients.now(),
            returned: clients.now(),
            applied: (applied(), 0),
            status: None,
            body: serde_json::Value::Null,
        };
        let (query, body) = call.request();
        let (node, path) = (clients.any_node(&self.rng), path + &query);
        let mut exchange = Exchange::new(clients, 0);
        let answered = exchange.call(
            node,
            (method, &path, body.as_ref()),
            &secret,
            REQUEST_TIMEOUT,
        );
        if let Some((status, body)) = answered.await {
            (call.status, call.body) = (Some(status), body);
        }
        (call.returned, call.applied.1) = (clients.now(), applied());
        trace!(clients.trace, "freezer at node {node}: {path} {call:?}");
        let recorder = &clients.recorder;
        recorder.with(|history| history.freezes.push(call.clone()));
        call
    }
}
