//! Clients that outlive their cluster, and continue at the cluster that is restored from a backup.
//!
//! Each uses one uuid for the whole run. Like our own clients, it renews a lock only while it may
//! still rely on it.

use std::time::Duration;

use bytes::Bytes;
use evermind_checker::health::is_answered;
use evermind_checker::history::sessions::SessionOp;
use evermind_checker::history::{NO_EXPIRY, Op, Reply};
use http::Method;
use serde_json::Value;

use super::{BOOTSTRAPPED_MS, Caller, sleep_ms};
use crate::clients::Clients;
use crate::clients::exchange::Exchange;
use crate::clients::request::ClientRequest;
use crate::clients::workload::acquire;
use crate::node::ADMIN_TOKEN;
use crate::rng::Rng;

/// The request timeout, which is longer than these clients wait.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// A lease or a session is renewed once this much of it has passed, in ms.
const RENEW_AFTER_MS: u64 = 1_000;

/// Downloads a backup from a random node; `None` on failure.
pub async fn back_up(clients: Clients) -> Option<Bytes> {
    let admin = Caller::new(&clients, "backup", ADMIN_TOKEN);
    let node = clients.any_node(&admin.rng);
    let download = admin.send(node, Method::GET, "/admin/backup", &Value::Null);
    let (status, file) = download.await;
    (status == 200).then_some(file)
}

/// The behaviour of one client.
#[derive(Debug, Clone, Copy)]
pub struct Plan {
    /// The number of the client.
    pub number: u64,
    /// The number of the client's lock.
    pub lock: u64,
    /// The lease, or the TTL of the session, in ms. A lease can be [`NO_EXPIRY`].
    pub lease_ms: u64,
    /// True if the lock belongs to a session.
    pub has_session: bool,
    /// True if the client also accepts the lock with the previous number.
    pub is_pool: bool,
    /// True if the client now and then adopts its own grant.
    pub adopts: bool,
    /// The longest time for which the client keeps the lock, in ms; `None` for as long as it can.
    pub work_ms_max: Option<u64>,
}

/// Acquires, renews and releases one lock until the clients are told to finish.
pub async fn work(clients: Clients, plan: Plan) {
    let mut survivor = Survivor {
        clients: &clients,
        exchange: Exchange::new(&clients, plan.number),
        rng: clients.rng.named(&format!("survivor {}", plan.number)),
        plan,
    };
    sleep_ms(BOOTSTRAPPED_MS).await;
    while !clients.is_over() {
        survivor.cycle().await;
        survivor.pause().await;
    }
}

struct Survivor<'a> {
    clients: &'a Clients,
    exchange: Exchange<'a>,
    rng: Rng,
    plan: Plan,
}

impl Survivor<'_> {
    async fn pause(&self) {
        sleep_ms(self.rng.between(1, 600)).await;
    }

    fn now_ms(&self) -> u64 {
        self.clients.now().0 / 1_000_000
    }

    async fn invoke(&mut self, request: &mut ClientRequest) -> Reply {
        let node = self.clients.any_node(&self.rng);
        self.exchange.invoke(node, request, REQUEST_TIMEOUT).await
    }

    async fn cycle(&mut self) {
        let Plan { number, lock, .. } = self.plan;
        let (key, uuid) = (format!("key-{lock}"), format!("survivor-{number}"));
        let mut request = ClientRequest::new(key, uuid, acquire(self.plan.lease_ms, 1, 500));
        if self.plan.is_pool {
            request.options.any_of = vec![format!("key-{}", lock - 1), request.key.clone()];
        }
        if self.plan.has_session {
            let ttl_ms = self.plan.lease_ms;
            let mut open = for_session("", SessionOp::Open { ttl_ms });
            let Reply::SessionOpen(_) = self.invoke(&mut open).await else {
                return;
            };
            (request.op, request.options.session) = (acquire(0, 1, 500), Some(open.uuid));
        }
        let sent_ms = self.now_ms();
        match self.invoke(&mut request).await {
            Reply::Granted {
                token,
                expires_in_ms,
                ..
            } => self.hold(&request, token, sent_ms + expires_in_ms).await,
            Reply::Unknown => {}
            _ => return,
        }
        request.op = Op::Release;
        let is_done = |reply: &Reply| {
            is_answered(reply) && !matches!(reply, Reply::Refused { status: 421, .. })
        };
        while !is_done(&self.invoke(&mut request).await) {
            self.pause().await;
        }
    }

    /// Uses and renews a grant until the work is done or the deadline has passed.
    async fn hold(&mut self, acquire: &ClientRequest, token: u64, mut deadline_ms: u64) {
        let work_ms = self.plan.work_ms_max.map(|most| self.rng.between(0, most));
        let done_ms = work_ms.map_or(u64::MAX, |ms| self.now_ms() + ms);
        while self.now_ms() < deadline_ms.min(done_ms) && !self.clients.is_over() {
            let (stores, at) = (&self.clients.stores, self.clients.now());
            let write = stores.write(&acquire.key, &acquire.uuid, token, None, at);
            self.clients.recorder.write(write);
            let sent_ms = self.now_ms();
            let extend_by_ms = match self.plan.lease_ms {
                NO_EXPIRY => RENEW_AFTER_MS,
                lease_ms => (sent_ms + lease_ms).saturating_sub(deadline_ms),
            };
            if extend_by_ms >= RENEW_AFTER_MS {
                let mut renewal = match &acquire.options.session {
                    Some(id) => for_session(id, SessionOp::KeepAlive),
                    None => ClientRequest {
                        op: Op::Extend { extend_by_ms },
                        ..acquire.clone()
                    },
                };
                match self.invoke(&mut renewal).await {
                    Reply::SessionOpen(open) => deadline_ms = sent_ms + open.expires_in_ms,
                    // After a restore, the uuid may hold an earlier grant that is in the backup.
                    Reply::Extended {
                        token: extended,
                        expires_in_ms,
                    } if extended == token => deadline_ms = sent_ms + expires_in_ms,
                    _ => {}
                }
            }
            if self.plan.adopts && self.rng.chance(50) {
                let mut adoption = acquire.clone();
                adoption.options.adopts = true;
                adoption.options.adopted_token = Some(token);
                self.invoke(&mut adoption).await;
            }
            self.pause().await;
        }
    }
}

fn for_session(id: &str, op: SessionOp) -> ClientRequest {
    ClientRequest::new(String::new(), id.to_owned(), Op::Session(op))
}
