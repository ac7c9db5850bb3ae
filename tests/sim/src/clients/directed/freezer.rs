//! A client that freezes the locks of the other clients, and admits some of their waiters.
//!
//! In the first tenant it never freezes every key, because the checks of liveness need locks that
//! can be granted.

use std::sync::atomic::Ordering;

use evermind_checker::history::NO_EXPIRY;
use evermind_checker::history::freezes::FreezeOp;

use super::{BOOTSTRAPPED_MS, cycles, sleep_ms};
use crate::clients::freezes::{Freezes, Place, addition, target};
use crate::clients::{Clients, LICENSED_TENANT};
use crate::node::TENANT;
use crate::rng::Rng;

/// The most freezes at once, so that most requests still get their locks.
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

#[derive(Clone)]
struct Freeze {
    place: Place<'static>,
    id: String,
    addition: FreezeOp,
}

struct Freezer<'a> {
    clients: &'a Clients,
    requests: Freezes<'a>,
    rng: Rng,
    /// The freezes that may be in force, oldest first.
    frozen: Vec<Freeze>,
    /// The last freeze that was removed or refused.
    gone: Option<Freeze>,
    steps: u64,
}

/// Changes freezes until the clients are told to finish, and then removes them.
pub async fn work(clients: Clients) {
    let rng = clients.rng.named("freezer");
    let mut freezer = Freezer {
        clients: &clients,
        requests: Freezes::new(&clients, &rng),
        rng,
        frozen: Vec::new(),
        gone: None,
        steps: 0,
    };
    sleep_ms(BOOTSTRAPPED_MS).await;
    while !clients.is_over() {
        freezer.step().await;
        sleep_ms(freezer.rng.between(50, 400)).await;
    }
    for freeze in freezer.frozen.clone() {
        freezer.remove(freeze).await;
    }
}

/// Freezes one key of the first tenant without an end. Retries until that is confirmed.
pub async fn freeze_key(clients: Clients, key: &'static str) {
    let requests = Freezes::new(&clients, &clients.rng.named(key));
    let add = || requests.call((TENANT, key), addition(key, NO_EXPIRY, true));
    while !clients.is_over() && !add().await.is_confirmed() {
        sleep_ms(200).await;
    }
}

impl Freezer<'_> {
    fn any_place(&self) -> Place<'static> {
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
        self.steps += 1;
        let duration_ms = if self.rng.chance(600) {
            self.rng.between(1, 1_500)
        } else {
            NO_EXPIRY
        };
        let shared = self.frozen.last().filter(|_| self.rng.chance(250));
        let place = shared.map_or_else(|| self.any_place(), |freeze| freeze.place);
        let id = format!("freeze-{}", self.steps);
        let new = Freeze {
            place,
            addition: addition(&id, duration_ms, self.rng.chance(300)),
            id,
        };
        // A request for a freeze that is gone stands for a late copy.
        let late = self.gone.as_ref().filter(|_| self.rng.chance(250));
        let old = late.or(self.frozen.first()).unwrap_or(&new).clone();
        let has_room = self.frozen.len() < FROZEN_MAX;
        match self.rng.between(0, 14) {
            0 => {
                let place = (place.0, self.rng.pick(&[place.1, "*"]));
                self.requests.call(place, FreezeOp::List).await;
            }
            1 => self.change(old, duration_ms).await,
            2 if self.rng.chance(400) => {
                let addition = addition(&old.id, duration_ms, false);
                self.add(Freeze { addition, ..old }).await;
            }
            2 => self.add(old).await,
            3..6 => self.admit(old).await,
            6..12 if has_room => self.add(new).await,
            _ => self.remove(old).await,
        }
    }

    async fn add(&mut self, freeze: Freeze) {
        let call = self
            .requests
            .call(freeze.place, freeze.addition.clone())
            .await;
        if self.frozen.iter().any(|other| other.id == freeze.id) {
            return;
        }
        if call.is_confirmed() || call.is_unknown() {
            self.frozen.push(freeze);
        } else {
            self.gone = Some(freeze);
        }
    }

    async fn change(&self, freeze: Freeze, duration_ms: u64) {
        let sets_end = self.rng.chance(700);
        let sets_reason = !sets_end || self.rng.chance(500);
        let op = FreezeOp::Change {
            id: freeze.id,
            reason: sets_reason.then(|| format!("reason {}", self.steps)),
            duration_ms: sets_end.then_some(duration_ms),
        };
        self.requests.call(freeze.place, op).await;
    }

    /// Also removes an expired freeze, because that shows the checker when it had ended.
    async fn remove(&mut self, freeze: Freeze) {
        let id = freeze.id.clone();
        let call = self
            .requests
            .call(freeze.place, FreezeOp::Remove { id })
            .await;
        if call.is_decided() {
            self.frozen.retain(|other| other.id != freeze.id);
            self.gone = Some(freeze);
        }
    }

    /// Admits any waiter of a key, which `freeze` usually covers.
    async fn admit(&self, freeze: Freeze) {
        let (tenant, text) = freeze.place;
        let mut keys = TARGETS.to_vec();
        keys.retain(|key| !key.ends_with('*') && target(text).covers(key));
        let key = if keys.is_empty() || self.rng.chance(200) {
            "shared-1"
        } else {
            self.rng.pick(&keys)
        };
        let tickets = self.requests.tickets((tenant, key)).await;
        if tickets.is_empty() {
            return;
        }
        let mut ids = vec![freeze.id.clone()];
        for other in &self.frozen {
            if other.id != freeze.id && other.place.0 == tenant && target(other.place.1).covers(key)
            {
                ids.push(other.id.clone());
            }
        }
        self.requests
            .admit((tenant, key), self.rng.pick(&tickets), &ids)
            .await;
    }
}
