//! The rounds of a Redis client that send scripts and transactions.

use std::time::Duration;

use evermind_checker::history::redis::{RedisOp, RedisReply};
use tokio::time::sleep;

use super::connection::Connection;
use super::{Client, KEYS};
use crate::clients::Clients;
use crate::clients::workload::LONG_TIMEOUT;

/// The locks that are hashes. No Redis client stores a string in them, which would be a type error.
/// Other clients take the last one over HTTP.
const HASH_KEYS: [&str; 3] = ["redis-hash", "redis-hash", "shared-2"];
/// The lease of every script that a client repeats with one value. It must never shorten a lease.
const LEASE_MS: u64 = 600;
/// Long enough for a grant in the backup to be in force when the restored cluster serves.
const SURVIVING_LEASE_MS: u64 = 11_000;

/// Takes turns at one lock with a constant value, before and after a restore. The restored cluster
/// cannot tell such a client's next acquire from a renewal.
pub async fn survive(clients: Clients, number: u64) {
    let name = format!("redis-{number}");
    let rng = clients.rng.named(&name);
    let mut connection = Connection::new(&clients, name.clone(), clients.net.nodes());
    while !clients.is_over() {
        let acquire = RedisOp::TryOrRenew(name.clone(), SURVIVING_LEASE_MS);
        let reply = connection
            .send(vec![(KEYS[0], acquire)], LONG_TIMEOUT)
            .await;
        sleep(Duration::from_millis(rng.between(100, 1_000))).await;
        if matches!(reply, Some(RedisReply::Integer(1 | 2))) && rng.chance(500) {
            let release = RedisOp::Release(name.clone());
            connection
                .send(vec![(KEYS[0], release)], LONG_TIMEOUT)
                .await;
        }
    }
}

impl Client<'_> {
    /// The value that this client uses for all its re-entrant locks.
    fn constant(&self) -> String {
        format!("client-{}", self.number)
    }

    /// Returns the value of a new grant, if the try succeeds.
    async fn acquire(&mut self, key: &str) -> Option<String> {
        let value = self.new_value();
        let acquire = RedisOp::Try(value.clone(), LEASE_MS);
        let reply = self.send(vec![(key, acquire)]).await;
        (reply == Some(RedisReply::Ok)).then_some(value)
    }

    pub(super) async fn try_or_renew(&mut self, key: &str) {
        for _ in 0..self.rng.between(1, 3) {
            let op = RedisOp::TryOrRenew(self.constant(), LEASE_MS);
            self.send(vec![(key, op)]).await;
            self.pause(100).await;
        }
        self.send(vec![(key, RedisOp::Release(self.constant()))])
            .await;
    }

    /// Both connections read the same expiry, and neither addition may be lost.
    pub(super) async fn add_from_two_connections(&mut self, key: &str) {
        let Some(value) = self.acquire(key).await else {
            return;
        };
        for _ in 0..2 {
            let add = || vec![(key, RedisOp::AddToLease(value.clone(), 150))];
            tokio::join!(
                self.connection.send(add(), LONG_TIMEOUT),
                self.twin.send(add(), LONG_TIMEOUT)
            );
        }
        if self.rng.chance(800) {
            self.send(vec![(key, RedisOp::Release(value))]).await;
        }
    }

    /// A watchdog renews a held lock together with one that another thread keeps taking. The
    /// leases of that lock are so short that some expire between two entries of the watchdog.
    pub(super) async fn renew_beside_hot_lock(&mut self, key: &str) {
        let Some(value) = self.acquire(key).await else {
            return;
        };
        let hot = format!("redis-hot-{}", self.number);
        let renew = RedisOp::RenewBoth {
            other: hot.clone(),
            value: value.clone(),
            lease_ms: LEASE_MS,
        };
        let watchdog = async {
            for _ in 0..4 {
                self.connection
                    .send(vec![(key, renew.clone())], LONG_TIMEOUT)
                    .await;
            }
        };
        let thread = async {
            for _ in 0..3 {
                let acquire = RedisOp::Try(value.clone(), self.rng.pick(&[1, 3, 8, 20, 100]));
                for op in [acquire, RedisOp::Release(value.clone())] {
                    self.twin.send(vec![(hot.as_str(), op)], LONG_TIMEOUT).await;
                }
            }
        };
        tokio::join!(watchdog, thread);
        self.send(vec![(key, RedisOp::Release(value))]).await;
    }

    pub(super) async fn reenter(&mut self) {
        let key = self.rng.pick(&HASH_KEYS);
        let depth = self.rng.between(1, 3);
        for _ in 0..depth {
            let enter = RedisOp::Enter(self.constant(), LEASE_MS);
            self.send(vec![(key, enter)]).await;
        }
        for _ in 0..depth {
            self.pause(50).await;
            self.values_made += 1;
            let receipt = self.values_made * 100 + self.number;
            let field = self.constant();
            let leave = vec![(key, RedisOp::Leave { field, receipt })];
            let reply = self.send(leave.clone()).await;
            // A library also resends a command whose reply is only late, and to another node.
            if !reply.is_some_and(|reply| reply.is_decided()) || self.rng.chance(300) {
                self.twin.send(leave, LONG_TIMEOUT).await;
            }
            if self.rng.chance(700) {
                self.send(vec![(key, RedisOp::DeleteReceipt(receipt))])
                    .await;
            }
        }
    }

    pub(super) async fn try_both(&mut self, key: &str) {
        let other = self.rng.pick(&KEYS);
        if other == key {
            return;
        }
        let value = self.new_value();
        let both = RedisOp::TryBoth {
            other: other.to_owned(),
            value: value.clone(),
            lease_ms: LEASE_MS,
        };
        self.send(vec![(key, both), (other, RedisOp::Get)]).await;
        self.pause(100).await;
        let releases = [key, other].map(|key| (key, RedisOp::Release(value.clone())));
        self.send(releases.into()).await;
    }

    /// Releases a lock without a script. Sometimes a renewal aborts the transaction.
    pub(super) async fn release_in_transaction(&mut self, key: &str) {
        let Some(value) = self.acquire(key).await else {
            return;
        };
        let is_watched = self.send(vec![(key, RedisOp::Watch)]).await == Some(RedisReply::Ok);
        let own = Some(RedisReply::Text(value.clone()));
        if is_watched && self.connection.send_in_watch(key, RedisOp::Get).await == own {
            if self.rng.chance(400) {
                let renew = RedisOp::Renew(value.clone(), LEASE_MS);
                self.twin.send(vec![(key, renew)], LONG_TIMEOUT).await;
            }
            let exec = RedisOp::Exec(value.clone());
            if self.connection.send_in_watch(key, exec).await == Some(RedisReply::Integer(1)) {
                return;
            }
        }
        // The next transaction must not inherit the watch.
        self.connection.close();
        self.send(vec![(key, RedisOp::Release(value))]).await;
    }
}
