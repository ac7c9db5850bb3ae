//! Scenarios that a random sequence of requests hardly ever reaches.

use std::time::Duration;

use evermind_checker::history::{Op, Reply};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::{Client, LONG_TIMEOUT, SHORT_TIMEOUT, acquire};
use crate::clients::exchange::Exchange;
use crate::clients::request::ClientRequest;
use crate::net::HostId;

/// Exceeds the limit on waiting requests per uuid.
const REQUESTS_OF_ONE_UUID: u64 = 18;

impl Client<'_> {
    /// Holds a lock of its own, and returns a waiting acquire of another uuid for it.
    pub(super) async fn hold_and_wait(
        &mut self,
        name: &str,
    ) -> Option<(ClientRequest, ClientRequest)> {
        let mut held = self.request(acquire(5_000, 0, 0));
        held.key = self.own(name);
        let waits = ClientRequest {
            uuid: format!("{}-waits", held.uuid),
            idempotency: self.idempotency(),
            op: acquire(2_000, 10, 400),
            ..held.clone()
        };
        let reply = self.invoke(&mut held, Duration::from_secs(2)).await;
        matches!(reply, Reply::Granted { .. }).then_some((held, waits))
    }

    /// Waits for a lock of its own, releases it, and disconnects just when the wait is granted.
    pub(super) async fn disconnect_at_the_grant(&mut self) {
        let Some((held, mut waits)) = self.hold_and_wait("left").await else {
            return;
        };
        let releases_ms = self.rng.between(10, 60);
        let leaves = Duration::from_millis(releases_ms + self.rng.between(0, 12));
        let (node, mut second) = (self.node, Exchange::new(self.clients, self.number));
        let mut release = self.same(&held, Op::Release);
        let waiting = second.invoke(node, &mut waits, leaves);
        let releasing = async {
            sleep(Duration::from_millis(releases_ms)).await;
            self.invoke(&mut release, SHORT_TIMEOUT).await;
        };
        tokio::join!(waiting, releasing);
    }

    pub(super) async fn release_while_waiting(&mut self) {
        let Some((held, mut waits)) = self.hold_and_wait("given-up").await else {
            return;
        };
        let (node, mut second) = (self.node, Exchange::new(self.clients, self.number));
        let mut gives_up = self.same(&waits, Op::Release);
        let mut release = self.same(&held, Op::Release);
        let waiting = second.invoke(node, &mut waits, LONG_TIMEOUT);
        let releasing = async {
            sleep(Duration::from_millis(self.rng.between(10, 60))).await;
            self.invoke(&mut gives_up, SHORT_TIMEOUT).await;
            self.invoke(&mut release, SHORT_TIMEOUT).await;
        };
        tokio::join!(waiting, releasing);
    }

    /// Sends more requests for one uuid than may wait, some with an `Idempotency-Key` of their own.
    pub(super) async fn crowd_one_uuid(&mut self) {
        let Some((held, waits)) = self.hold_and_wait("crowded").await else {
            return;
        };
        let mut requests = JoinSet::new();
        for number in 0..REQUESTS_OF_ONE_UUID {
            let (clients, client, node) = (self.clients.clone(), self.number, self.node);
            let mut waits = waits.clone();
            waits.idempotency = (number < 6).then(|| format!("{}-{number}", waits.uuid));
            requests.spawn(async move {
                let mut exchange = Exchange::new(&clients, client);
                exchange.invoke(node, &mut waits, LONG_TIMEOUT).await;
            });
        }
        while requests.join_next().await.is_some() {}
        self.release(&held).await;
    }

    /// Acquires and releases a lock through one node, while five clients read it through another
    /// one all the time. A read that begins after a reply must see its effect, whatever the reads
    /// before it are waiting for.
    pub(super) async fn read_elsewhere_meanwhile(&mut self) {
        let others: Vec<HostId> = self
            .clients
            .net
            .nodes()
            .into_iter()
            .filter(|node| *node != self.node)
            .collect();
        let elsewhere = self.rng.pick(&others);
        let mut first = self.request(acquire(5_000, 0, 0));
        first.key = self.own("watched");
        let mut reads = JoinSet::new();
        for _ in 0..5 {
            let (clients, client) = (self.clients.clone(), self.number);
            let mut read = ClientRequest {
                idempotency: None,
                ..self.same(&first, Op::Read)
            };
            // Without a pause the readers stay in step, and never join a read in progress.
            let pause = Duration::from_millis(self.rng.between(1, 40));
            reads.spawn(async move {
                let mut exchange = Exchange::new(&clients, client);
                for _ in 0..20 {
                    sleep(pause).await;
                    exchange.invoke(elsewhere, &mut read, SHORT_TIMEOUT).await;
                }
            });
        }
        for _ in 0..12 {
            let mut acquire = self.same(&first, first.op.clone());
            acquire.uuid = format!("{}-{}", self.number, self.made);
            self.invoke(&mut acquire, SHORT_TIMEOUT).await;
            self.release(&acquire).await;
        }
        while reads.join_next().await.is_some() {}
    }

    pub(super) async fn misuse_idempotency_key(&mut self) {
        let mut first = self.acquire();
        first.idempotency = Some(format!("reused-{}-{}", self.number, self.made));
        let reply = self.invoke(&mut first, LONG_TIMEOUT).await;
        let mut second = self.acquire();
        second.idempotency.clone_from(&first.idempotency);
        second.op = acquire(1_234, 0, 0);
        self.invoke(&mut second, LONG_TIMEOUT).await;
        if let Reply::Granted { .. } = reply {
            self.release(&first).await;
        }
    }

    /// Acquires several locks whose leases expire together, and extends them at that moment, last
    /// first. An expired lease must be gone even while earlier expiries are still being processed.
    pub(super) async fn extend_at_the_end(&mut self) {
        const LEASE: Duration = Duration::from_millis(1_200);
        let began = Instant::now();
        let mut held = Vec::new();
        for number in 0..self.rng.between(2, 5) {
            let left = LEASE.saturating_sub(began.elapsed()).as_millis();
            let lease_ms = u64::try_from(left).expect("short").max(1);
            let mut request = self.request(acquire(lease_ms, 0, 0));
            request.key = format!("{}-{number}", self.own("crowd"));
            let reply = self.invoke(&mut request, Duration::from_secs(2)).await;
            if let Reply::Granted { .. } = reply {
                held.push(request);
            }
        }
        let late = Duration::from_millis(self.rng.between(0, 30));
        sleep((LEASE + late).saturating_sub(began.elapsed())).await;
        for request in held.iter().rev() {
            let mut extend = self.same(request, Op::Extend { extend_by_ms: 300 });
            self.invoke(&mut extend, Duration::from_secs(2)).await;
        }
    }
}
