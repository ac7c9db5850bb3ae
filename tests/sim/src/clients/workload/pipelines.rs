//! Pipelines: several processes work as stages of one grant, beside a cleanup and a rival.
//!
//! Before the raise to cluster version 6, the processes work without stages, as our clients do.

use evermind_checker::history::freezes::FreezeOp;
use evermind_checker::history::sessions::SessionOp;
use evermind_checker::history::{NO_EXPIRY, Op, Reply};
use evermind_lock::claim::LockMode;
use evermind_lock::command::{JobOutcome, StageName, StageRequest, StageStep, StageTerms};
use evermind_lock::names::{Holder, OutcomeMessage, Owner};

use super::{Client, SHORT_TIMEOUT, acquire};
use crate::clients::Clients;
use crate::clients::directed::{BOOTSTRAPPED_MS, sleep_ms};
use crate::clients::exchange::Exchange;
use crate::clients::freezes::{Freezes, addition};
use crate::clients::request::ClientRequest;
use crate::node::TENANT;

/// The number of the client. Its processes use this and the next numbers for their ids.
const NUMBER: u64 = 1_701;
/// The number of kinds in [`Client::first_acquire`].
const KINDS: u64 = 6;
const GRANT_LEASE_MS: u64 = 1_500;
/// The number of adoptions after which a process gives up.
const ADOPTIONS_MAX: u32 = 6;

/// The grant that the processes of a pipeline share.
#[derive(Clone, Copy)]
struct SharedGrant<'a> {
    acquire: &'a ClientRequest,
    token: u64,
}

/// Runs pipelines and supervised jobs until the clients are told to finish.
pub(crate) async fn work(clients: Clients) {
    let rng = clients.rng.named("pipelines");
    let freezes = Freezes::new(&clients, &rng);
    let [mut first, mut second, mut third, mut cleanup, mut rival] = [0, 1, 2, 3, 4].map(|at| {
        let rng = rng.named(&format!("process {at}"));
        Client {
            exchange: Exchange::new(&clients, NUMBER),
            ..Client::new(&clients, NUMBER + at, rng, false)
        }
    });
    let mut number = rng.between(1, KINDS);
    sleep_ms(BOOTSTRAPPED_MS).await;
    while !clients.is_over() {
        number += 1;
        first.pause(300).await;
        if rng.chance(300) {
            first.supervise(&mut cleanup, number).await;
        }
        let mut acquire = first.first_acquire(number);
        let Reply::Granted { token, .. } = first.invoke(&mut acquire, SHORT_TIMEOUT).await else {
            continue;
        };
        let grant = SharedGrant {
            acquire: &acquire,
            token,
        };
        let freezing = async {
            if rng.chance(300) {
                sleep_ms(rng.between(0, 500)).await;
                let id = format!("pipeline-{number}");
                let key = acquire.options.keys.last().unwrap_or(&acquire.key);
                let place = (TENANT, key.as_str());
                freezes.call(place, addition(&id, 3_000, false)).await;
                sleep_ms(rng.between(100, 800)).await;
                freezes.call(place, FreezeOp::Remove { id }).await;
            }
        };
        // The first two start together, like a job and its retry.
        tokio::join!(
            first.run_job(grant, 20),
            second.run_job(grant, 60),
            third.run_job(grant, 800),
            cleanup.clean_up(grant),
            rival.wait_beside(grant),
            freezing,
        );
    }
}

fn has_code(reply: &Reply, expected: &str) -> bool {
    matches!(reply, Reply::Refused { code, .. } if code == expected)
}

impl Client<'_> {
    fn first_acquire(&mut self, number: u64) -> ClientRequest {
        let keys = ["a", "b"].map(|name| format!("pipeline-{number}-{name}"));
        let mut request = self.request(acquire(GRANT_LEASE_MS, 0, 0));
        request.key.clone_from(&keys[0]);
        let options = &mut request.options;
        options.max_hold_ms = self.rng.chance(200).then_some(GRANT_LEASE_MS + 200);
        match number % KINDS {
            0 => options.lock_delay_ms = self.rng.pick(&[0, 0, 200]),
            1 => options.mode = LockMode::Shared,
            2 => {
                options.mode = LockMode::Permits {
                    permits: 2,
                    limit: 3,
                }
            }
            3 => options.keys = keys.to_vec(),
            4 => options.any_of = keys.to_vec(),
            _ => {
                options.max_hold_ms = None;
                request.op = acquire(NO_EXPIRY, 0, 0);
            }
        }
        request
    }

    /// Adopts the grant after a random pause, waits for its turn, and works as a stage.
    async fn run_job(&mut self, grant: SharedGrant<'_>, pause_ms: u64) {
        self.pause(pause_ms).await;
        let id = format!("process-{}-{}", self.number, self.made);
        let terms = StageTerms {
            lease_ms: self.rng.pick(&[300, 600, 1_000]),
            owner: Owner::new(&id).ok().filter(|_| self.rng.chance(500)),
        };
        let start = StageStep::Start {
            terms: terms.clone(),
            ignores_freezes: self.rng.chance(300),
        };
        for _ in 0..ADOPTIONS_MAX {
            let mut adoption = self.same(grant.acquire, grant.acquire.op.clone());
            adoption.options.adopts = true;
            adoption.options.adopted_token = Some(grant.token);
            let mut reply = self.invoke(&mut adoption, SHORT_TIMEOUT).await;
            if let Reply::Granted { .. } = reply {
                let name = StageName {
                    number: adoption.next_stage.unwrap_or(1),
                    id: Holder::new(&id).expect("a valid id"),
                };
                self.pause(40).await;
                if self.rng.chance(50) {
                    // The start is cancelled, and the end overtakes it.
                    self.step(grant, &name, StageStep::End(None)).await;
                    self.step(grant, &name, start).await;
                    return;
                }
                reply = self.step(grant, &name, start.clone()).await;
                if let Reply::Extended { .. } = reply {
                    return self.work_as(grant, &name, terms, start).await;
                }
                if reply == Reply::Unknown {
                    self.step(grant, &name, StageStep::End(None)).await;
                }
            }
            if !has_code(&reply, "lock_held") || self.clients.is_over() {
                return;
            }
            sleep_ms(self.rng.between(100, 300)).await;
        }
    }

    /// Renews a stage for some time, and then ends it in one of the possible ways.
    async fn work_as(
        &mut self,
        grant: SharedGrant<'_>,
        name: &StageName,
        terms: StageTerms,
        start: StageStep,
    ) {
        let lease_ms = terms.lease_ms;
        let renewal = StageStep::Renew(terms);
        for _ in 0..self.rng.between(1, 3) {
            sleep_ms(lease_ms / 3).await;
            let reply = self.step(grant, name, renewal.clone()).await;
            if !matches!(reply, Reply::Extended { .. }) {
                return;
            }
            self.write(grant.acquire, grant.token);
        }
        match self.rng.between(0, 9) {
            // The process crashes.
            0 | 1 => return,
            // It is paused until its stage has lapsed, and perhaps has a successor.
            2 | 3 => sleep_ms(lease_ms + self.rng.between(0, 500)).await,
            _ => {}
        }
        if self.rng.chance(250) {
            let mut release = self.release_of_grant(grant);
            release.options.stage = Some(StageRequest {
                name: name.clone(),
                step: StageStep::End(None),
            });
            self.invoke(&mut release, SHORT_TIMEOUT).await;
        } else {
            let is_success = self.made.is_multiple_of(2);
            let message = OutcomeMessage::new("exit code 1").ok();
            let outcome = JobOutcome {
                is_success,
                message: message.filter(|_| !is_success),
            };
            self.step(grant, name, StageStep::End(Some(outcome))).await;
        }
        if self.rng.chance(300) {
            // The network delivers a copy of an earlier request.
            self.pause(300).await;
            let copy = self.rng.pick(&[&start, &renewal]).clone();
            self.step(grant, name, copy).await;
        }
    }

    /// Sends one step of a stage. At cluster version 5, repeats the extend without the stage.
    async fn step(&mut self, grant: SharedGrant<'_>, name: &StageName, step: StageStep) -> Reply {
        let op = Op::Renew {
            at_least_ms: self.rng.pick(&[100, GRANT_LEASE_MS]),
            token: grant.token,
        };
        let mut extend = self.on_any_key(grant.acquire, op.clone());
        let name = name.clone();
        extend.options.stage = Some(StageRequest { name, step });
        let reply = self.invoke(&mut extend, SHORT_TIMEOUT).await;
        if !has_code(&reply, "cluster_conflict") {
            return reply;
        }
        let mut plain = ClientRequest {
            idempotency: None,
            ..self.same(grant.acquire, op)
        };
        self.invoke(&mut plain, SHORT_TIMEOUT).await
    }

    fn release_of_grant(&mut self, grant: SharedGrant<'_>) -> ClientRequest {
        let mut release = self.on_any_key(grant.acquire, Op::Release);
        release.options.adopted_token = Some(grant.token);
        release.options.after_ms = self.rng.pick(&[0, 0, 0, 800]);
        release
    }

    /// Ends the pipeline without waiting for its stages, as a cancellation does.
    async fn clean_up(&mut self, grant: SharedGrant<'_>) {
        sleep_ms(self.rng.between(100, 1_500)).await;
        if self.rng.chance(400) {
            let mut shorten = self.on_any_key(grant.acquire, Op::SetLease { lease_ms: 20 });
            self.invoke(&mut shorten, SHORT_TIMEOUT).await;
            self.pause(500).await;
        }
        if self.rng.chance(80) {
            let key = &grant.acquire.key;
            self.operator.force_release(false, key, grant.token).await;
        }
        for _ in 0..self.rng.pick(&[1, 1, 2]) {
            let mut release = self.release_of_grant(grant);
            self.invoke(&mut release, SHORT_TIMEOUT).await;
        }
        self.read_own(grant.acquire).await;
    }

    /// Waits for a key of the grant under another uuid, and works for a moment.
    async fn wait_beside(&mut self, grant: SharedGrant<'_>) {
        let held = grant.acquire;
        let mut rival = self.request(acquire(500, 15, 150));
        let key = held.options.keys.last().unwrap_or(&held.key);
        rival.key.clone_from(key);
        if held.options.mode != LockMode::Shared {
            rival.options.mode = held.options.mode;
        }
        if let Reply::Granted { token, .. } = self.invoke(&mut rival, SHORT_TIMEOUT).await {
            self.write(&rival, token);
            self.pause(200).await;
            self.release(&rival).await;
        }
    }

    /// Supervises a job under the lock of a session. The job closes the session, and tries to take
    /// the lock without it.
    async fn supervise(&mut self, job: &mut Self, number: u64) {
        let mut open = self.for_session("", SessionOp::Open { ttl_ms: 1_000 });
        let Reply::SessionOpen(_) = self.invoke(&mut open, SHORT_TIMEOUT).await else {
            return;
        };
        let (id, key) = (open.uuid, format!("supervised-{number}"));
        self.invoke_supervised(&id, SessionOp::KeepAlive).await;
        let mut held = self.request(acquire(0, 0, 0));
        held.key.clone_from(&key);
        held.options.session = Some(id.clone());
        self.invoke(&mut held, SHORT_TIMEOUT).await;

        let mut close = job.for_session(&id, SessionOp::Close);
        job.invoke(&mut close, SHORT_TIMEOUT).await;
        let mut rival = job.request(acquire(100, 0, 0));
        rival.key = key;
        job.invoke(&mut rival, SHORT_TIMEOUT).await;

        self.keep_alive(&id).await;
        // Otherwise the supervisor crashes.
        if self.rng.chance(800) {
            self.invoke_supervised(&id, SessionOp::Close).await;
        }
    }

    async fn invoke_supervised(&mut self, id: &str, op: SessionOp) {
        let is_success = (op == SessionOp::Close).then(|| self.made.is_multiple_of(2));
        let mut request = self.for_session(id, op);
        request.options.is_supervised = true;
        request.options.is_success = is_success;
        self.invoke(&mut request, SHORT_TIMEOUT).await;
    }
}
