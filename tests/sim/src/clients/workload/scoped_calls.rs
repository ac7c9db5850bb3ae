//! A client close to the leader, which continues as soon as its release is accepted.

use std::time::Duration;

use evermind_checker::history::options::Options;
use evermind_checker::history::sessions::SessionOp;
use evermind_checker::history::{Op, Reply};
use evermind_lock::claim::LockMode;
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::{Client, SHORT_TIMEOUT, acquire};
use crate::clients::Clients;
use crate::clients::exchange::{Exchange, OnAcceptance, get};
use crate::clients::request::ClientRequest;
use crate::net::HostId;
use crate::node::API_KEY;
use crate::rng::Rng;

struct Scoped<'a> {
    client: Client<'a>,
    /// The connection for releases. The client's own connection stays free for its next request.
    releases: Exchange<'a>,
    /// The node that the client takes for the leader.
    leader: HostId,
}

pub(in crate::clients) async fn work(clients: &Clients, number: u64, rng: Rng) {
    let mut scoped = Scoped {
        leader: clients.any_node(&rng),
        releases: Exchange::nearby(clients, number),
        client: Client {
            exchange: Exchange::nearby(clients, number),
            ..Client::new(clients, number, rng, false)
        },
    };
    while !clients.is_over() {
        scoped.find_leader().await;
        scoped.round().await;
        scoped.client.pause(50).await;
    }
}

impl Scoped<'_> {
    async fn find_leader(&mut self) {
        for node in self.client.clients.net.nodes() {
            if self.releases.is_preferred {
                return;
            }
            self.leader = node;
            let (probe, within) = (get("/readyz", API_KEY), Duration::from_millis(200));
            let _ = self.releases.exchange(node, probe, within).await;
        }
    }

    async fn round(&mut self) {
        let (clients, rng) = (self.client.clients, self.client.rng.clone());
        self.client.node = rng.pick(&[self.leader, clients.any_node(&rng)]);
        let hold_ms = rng.between(0, 700);
        let mut releases = Vec::new();
        let mut first = None;
        for _ in 0..rng.pick(&[1, 1, 1, 1, 2, 3]) {
            let mut acquire = self.any_acquire(hold_ms).await;
            let Reply::Granted { token, .. } =
                self.client.invoke(&mut acquire, SHORT_TIMEOUT).await
            else {
                break;
            };
            releases.push(self.release_of(&acquire));
            first.get_or_insert((acquire, token));
        }
        let Some((held, token)) = first else { return };
        // A leader that is cut off meanwhile still accepts the release, and cannot commit it.
        sleep(Duration::from_millis(hold_ms)).await;
        match rng.between(0, 9) {
            0 => {
                let mut waits = self.rival(&held, acquire(300, 2, 100));
                let mut exchange = Exchange::new(clients, self.client.number);
                let waiting = exchange.invoke(clients.any_node(&rng), &mut waits, SHORT_TIMEOUT);
                tokio::join!(waiting, self.release_within(40, &held, releases));
            }
            1 => {
                let mut other =
                    Client::new(clients, self.client.number, rng.named(&held.key), false);
                let forcing = other.operator.force_release(false, &held.key, token);
                tokio::join!(forcing, self.release_within(20, &held, releases));
            }
            2 | 3 => {
                // A hedged request, or a second release, may end the grant first.
                let mut second = releases[0].clone();
                second.prefers_async = false;
                second.idempotency.take_if(|_| rng.chance(700));
                let mut exchange = Exchange::new(clients, self.client.number);
                let racing = exchange.invoke(clients.any_node(&rng), &mut second, SHORT_TIMEOUT);
                tokio::join!(racing, self.release_within(12, &held, releases));
            }
            _ => self.release_within(0, &held, releases).await,
        }
    }

    /// An acquire of any kind, for an unused lock.
    async fn any_acquire(&mut self, hold_ms: u64) -> ClientRequest {
        let client = &mut self.client;
        // The short and the long lease end the hold near the bounds for an acceptance.
        let lease_ms = client
            .rng
            .pick(&[1_000, 2_000, 2_000, 2_000, 2_000, 60_000]);
        let lease_ms = hold_ms + lease_ms + client.rng.between(0, 25);
        let mut request = client.request(acquire(lease_ms, 0, 0));
        request.key = format!("scoped-{}", request.uuid);
        let ClientRequest { key, options, .. } = &mut request;
        match client.rng.between(0, 9) {
            0 => options.mode = LockMode::Shared,
            1 => {
                options.mode = LockMode::Permits {
                    permits: 2,
                    limit: 3,
                }
            }
            2 => options.keys = vec![key.clone(), format!("{key}-second")],
            3 => options.lock_delay_ms = 300,
            4 => options.any_of = vec![key.clone(), format!("{key}-second")],
            _ => {}
        }
        if client.rng.chance(100) {
            let mut open = client.for_session("", SessionOp::Open { ttl_ms: 2_000 });
            if let Reply::SessionOpen(_) = client.invoke(&mut open, SHORT_TIMEOUT).await {
                request.op = acquire(0, 0, 0);
                request.options.session = Some(open.uuid);
            }
        }
        request
    }

    fn release_of(&mut self, acquire: &ClientRequest) -> ClientRequest {
        let mut release = self.client.on_any_key(acquire, Op::Release);
        release.prefers_async = true;
        match self.client.rng.between(0, 19) {
            0 => release.uuid.push_str("-other"),
            1 => release.options.after_ms = 100,
            _ => {}
        }
        release
    }

    /// A request of another uuid that conflicts with a grant. A multi-key grant is requested by its
    /// last key.
    fn rival(&mut self, held: &ClientRequest, op: Op) -> ClientRequest {
        let mode = match held.options.mode {
            LockMode::Permits { .. } if !op.is_read() => held.options.mode,
            _ => LockMode::Exclusive,
        };
        ClientRequest {
            key: held.options.keys.last().unwrap_or(&held.key).clone(),
            options: Options {
                mode,
                ..Options::default()
            },
            ..self.client.request(op)
        }
    }

    /// Sends the releases after a random pause, and never repeats them. A try or a read may follow
    /// the acceptance at once.
    async fn release_within(
        &mut self,
        pause_ms: u64,
        held: &ClientRequest,
        mut all: Vec<ClientRequest>,
    ) {
        self.client.pause(pause_ms).await;
        let next = match self.client.rng.between(0, 2) {
            0 => Some(self.rival(held, acquire(300, 0, 0))),
            1 => Some(self.rival(held, Op::Read)),
            _ => None,
        };
        let Self {
            client,
            releases,
            leader,
        } = self;
        let (notify, accepted) = oneshot::channel();
        releases.on_acceptance = Some(OnAcceptance {
            notify,
            disconnects: client.rng.chance(300),
        });
        let releasing = async {
            let replies = match &mut all[..] {
                [only] => vec![releases.invoke(*leader, only, SHORT_TIMEOUT).await],
                several => {
                    releases
                        .invoke_as_batch(*leader, several, SHORT_TIMEOUT)
                        .await
                }
            };
            releases.on_acceptance = None;
            replies
        };
        let continuing = async {
            if let (Ok(()), Some(mut next)) = (accepted.await, next) {
                let reply = client
                    .exchange
                    .invoke(client.node, &mut next, SHORT_TIMEOUT)
                    .await;
                client.finish(&next, &reply);
            }
        };
        let (replies, ()) = tokio::join!(releasing, continuing);
        for (release, reply) in all.iter().zip(&replies) {
            client.finish(release, reply);
        }
    }
}
