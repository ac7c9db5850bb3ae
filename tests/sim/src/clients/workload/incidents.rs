//! Incidents: a rollback is admitted through freezes, ahead of a deployment that waits.
//!
//! Random admissions rarely meet every kind of lock, so each incident has locks of its own. The
//! rollback then adopts its grant, and may keep the lock closed beyond its lease.

use std::time::Duration;

use evermind_checker::history::freezes::FreezeOp;
use evermind_checker::history::sessions::SessionOp;
use evermind_checker::history::{NO_EXPIRY, Op, Reply};
use evermind_lock::claim::LockMode;
use evermind_lock::limits::LEASE_MS_MAX;

use super::{Client, SHORT_TIMEOUT, acquire};
use crate::clients::Clients;
use crate::clients::directed::{BOOTSTRAPPED_MS, sleep_ms};
use crate::clients::exchange::Exchange;
use crate::clients::freezes::{Freezes, addition};
use crate::clients::request::ClientRequest;
use crate::node::TENANT;

/// The number of the client.
const NUMBER: u64 = 1_601;
/// The number of kinds in [`Client::rollback`].
const KINDS: u64 = 7;
const LEASE_MS: u64 = 500;

/// Runs incidents until the clients are told to finish.
pub(crate) async fn work(clients: Clients) {
    let rng = clients.rng.named("incidents");
    let freezes = Freezes::new(&clients, &rng);
    let mut number = rng.between(1, KINDS);
    let mut client = Client::new(&clients, NUMBER, rng, false);
    sleep_ms(BOOTSTRAPPED_MS).await;
    while !clients.is_over() {
        number += 1;
        client.incident(&freezes, number).await;
        for _ in 0..6 {
            // Short pauses, so that the seed does not wait for this client at its end.
            if !clients.is_over() {
                client.pause(500).await;
            }
        }
    }
}

impl Client<'_> {
    async fn incident(&mut self, freezes: &Freezes<'_>, number: u64) {
        let prefix = format!("incident-{number}-*");
        let keys = ["a", "b"].map(|name| prefix.replace('*', name));
        let rollback = self.rollback(number % KINDS, &keys).await;
        let has_both = !rollback.options.keys.is_empty() || !rollback.options.any_of.is_empty();
        let key = &keys[usize::from(has_both && self.rng.chance(500))];

        // 1. Sometimes a holder, and then its lock delay, are in the way at first.
        let has_holder = self.rng.chance(300);
        if has_holder {
            let lease_ms = self.rng.between(1, 300);
            let mut holder = self.rival_of(&rollback, key, acquire(lease_ms, 0, 0));
            if holder.options.mode == LockMode::Exclusive {
                holder.options.lock_delay_ms = 200;
            }
            self.invoke(&mut holder, SHORT_TIMEOUT).await;
        }

        // 2. One or two people freeze the locks. If a freeze misses them, it admits nobody.
        let elsewhere = prefix.replace('*', "c");
        let misses = has_holder && self.rng.chance(300);
        let mut targets = vec![if misses { &elsewhere } else { &prefix }];
        if !misses && self.rng.chance(600) {
            targets.push(self.rng.pick(&[&prefix, key, &keys[1]]));
        }
        let ids: Vec<_> = (0..targets.len())
            .map(|at| format!("incident-{number}.{at}"))
            .collect();
        for (target, id) in targets.iter().zip(&ids) {
            freezes
                .call((TENANT, target), addition(id, 10_000, false))
                .await;
        }

        // 3. The deployment waits until the freezes have ended, unless it disconnects.
        let mut deployment = self.rival_of(&rollback, key, acquire(100, 10, 150));
        let disconnects = self.rng.chance(200);
        let within = if disconnects {
            Duration::from_millis(120)
        } else {
            SHORT_TIMEOUT
        };
        let mut second = Exchange::new(self.clients, self.number);
        let deploying = second.invoke(self.clients.any_node(&self.rng), &mut deployment, within);
        let resolving = async {
            self.pause(50).await;
            self.roll_back(rollback, freezes, (key, &ids), disconnects)
                .await;
            for (target, id) in targets.iter().zip(ids.clone()) {
                freezes
                    .call((TENANT, target), FreezeOp::Remove { id })
                    .await;
            }
        };
        let (reply, ()) = tokio::join!(deploying, resolving);
        self.finish(&deployment, &reply);
    }

    /// A waiting acquire for the first key, or for both.
    async fn rollback(&mut self, kind: u64, keys: &[String]) -> ClientRequest {
        let waiting = |lease_ms| acquire(lease_ms, 8, 150);
        let mut request = self.request(waiting(LEASE_MS));
        request.key.clone_from(&keys[0]);
        request.options.max_hold_ms = self.rng.chance(200).then_some(LEASE_MS + 200);
        match kind {
            0 => {}
            1 => request.options.mode = LockMode::Shared,
            2 => {
                request.options.mode = LockMode::Permits {
                    permits: 2,
                    limit: 3,
                }
            }
            3 => request.options.keys = keys.to_vec(),
            4 => request.options.any_of = keys.to_vec(),
            5 => {
                request.op = waiting(self.rng.pick(&[LEASE_MS_MAX + 1, NO_EXPIRY]));
                request.options.max_hold_ms = None;
            }
            _ => {
                let mut open = self.for_session("", SessionOp::Open { ttl_ms: 1_200 });
                if let Reply::SessionOpen(_) = self.invoke(&mut open, SHORT_TIMEOUT).await {
                    request.op = waiting(0);
                    request.options.session = Some(open.uuid);
                }
            }
        }
        request
    }

    /// An acquire of another uuid. The rival of a reader is a reader or a writer.
    fn rival_of(&mut self, rollback: &ClientRequest, key: &str, op: Op) -> ClientRequest {
        let mut rival = self.request(op);
        key.clone_into(&mut rival.key);
        if rollback.options.mode != LockMode::Shared || self.rng.chance(500) {
            rival.options.mode = rollback.options.mode;
        }
        rival
    }

    /// Sends the rollback while an operator admits the last waiter of `key`. If `tries_first`, the
    /// operator begins with the first waiter.
    async fn roll_back(
        &mut self,
        mut rollback: ClientRequest,
        freezes: &Freezes<'_>,
        (key, ids): (&str, &[String]),
        tries_first: bool,
    ) {
        let rng = self.rng.clone();
        let admitting = async {
            let place = (TENANT, key);
            sleep_ms(rng.between(50, 150)).await;
            let tickets = freezes.tickets(place).await;
            let Some(&ticket) = tickets.last() else {
                return;
            };
            if tries_first {
                freezes.admit(place, tickets[0], ids).await;
            }
            if ids.len() > 1 && rng.chance(500) {
                freezes.admit(place, ticket, &ids[..1]).await;
            }
            for _ in 0..3 {
                let is_admitted = freezes.admit(place, ticket, ids).await.is_confirmed();
                if is_admitted && rng.chance(600) {
                    break;
                }
                sleep_ms(rng.between(0, 250)).await;
            }
        };
        let working = async {
            if let Reply::Granted { token, .. } = self.invoke(&mut rollback, SHORT_TIMEOUT).await {
                self.continue_elsewhere(&rollback, token).await;
            }
        };
        tokio::join!(admitting, working);
    }

    /// Adopts a grant, usually releases it, and tries to adopt it once more.
    async fn continue_elsewhere(&mut self, held: &ClientRequest, token: u64) {
        self.write(held, token);
        self.pause(200).await;
        self.adopt(held, token).await;
        if self.rng.chance(150) {
            sleep_ms(LEASE_MS).await;
        } else {
            let mut stale = self.on_any_key(held, Op::Release);
            stale.options.adopted_token = Some(token + 1);
            self.invoke(&mut stale, SHORT_TIMEOUT).await;
            let mut release = self.on_any_key(held, Op::Release);
            release.options.adopted_token = Some(token);
            release.options.after_ms = self.rng.pick(&[0, 0, 800, 800, LEASE_MS_MAX + 1]);
            for _ in 0..self.rng.pick(&[1, 1, 2]) {
                self.invoke(&mut release, SHORT_TIMEOUT).await;
            }
            if release.options.after_ms > 0 {
                self.read_own(held).await;
            }
        }
        self.adopt(held, token).await;
    }

    async fn adopt(&mut self, held: &ClientRequest, token: u64) {
        let mut adoption = self.same(held, held.op.clone());
        adoption.options.adopts = true;
        adoption.options.adopted_token = self.rng.pick(&[None, Some(token), Some(token + 1)]);
        self.invoke(&mut adoption, SHORT_TIMEOUT).await;
    }
}
