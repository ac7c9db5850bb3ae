//! Clients that use locks as the libraries for Redis do, and compete with the other clients.

mod connection;
mod scripts;

use std::time::Duration;

use evermind_checker::history::redis::{RedisOp, RedisReply};
use tokio::time::sleep;

use self::connection::Connection;
pub use self::scripts::survive;
use super::Clients;
use super::operator::Operator;
use super::workload::LONG_TIMEOUT;
use crate::net::HostId;
use crate::rng::Rng;

/// One lock that only Redis clients use, and locks that other clients take alone, with other keys,
/// from a pool, and shared.
const KEYS: [&str; 6] = [
    "redis",
    "redis",
    "shared-1",
    DELETED,
    "shared-1-middle",
    "shared-1-read-write",
];
/// The only lock that gets `DEL`: after one with an unknown outcome, no value on it is safe.
const DELETED: &str = "shared-3";
/// The value that all clients use for locks that they never renew or release.
const CONSTANT: &str = "1";

struct Client<'a> {
    operator: Operator<'a>,
    connection: Connection,
    /// A second connection, for commands that race with those of the first.
    twin: Connection,
    rng: Rng,
    number: u64,
    values_made: u64,
}

/// Runs the Redis client with this number until the run ends.
pub async fn work(clients: Clients, number: u64) {
    let name = format!("redis-{number}");
    let rng = clients.rng.named(&name);
    let mut client = Client {
        operator: Operator::new(&clients, number, rng.named("operator")),
        twin: Connection::new(&clients, format!("{name}-twin"), clients.net.nodes()),
        connection: Connection::new(&clients, name, clients.net.nodes()),
        rng,
        number,
        values_made: 0,
    };
    while !clients.is_over() {
        client.round().await;
        client.pause(150).await;
    }
}

/// Tries a lock at the node on `host`, and waits for longer than that node does.
pub async fn try_once(clients: Clients, host: HostId) {
    let name = format!("redis-at-{host}");
    let commands = vec![(KEYS[0], RedisOp::Try(name.clone(), 300))];
    let mut connection = Connection::new(&clients, name, vec![host]);
    connection.send(commands, LONG_TIMEOUT).await;
}

impl Client<'_> {
    async fn pause(&self, most_ms: u64) {
        sleep(Duration::from_millis(self.rng.between(0, most_ms))).await;
    }

    fn new_value(&mut self) -> String {
        self.values_made += 1;
        format!("value-{}-{}", self.number, self.values_made)
    }

    /// Sends commands in one pipeline, and returns the reply to the first, if it was sent.
    async fn send(&mut self, commands: Vec<(&str, RedisOp)>) -> Option<RedisReply> {
        // A patient client outlasts the node, which then must close the connection.
        let reply_timeout = match self.rng.between(0, 19) {
            0 => Duration::from_millis(self.rng.between(1, 10)),
            1..4 => Duration::from_secs(1),
            _ => LONG_TIMEOUT,
        };
        self.connection.send(commands, reply_timeout).await
    }

    async fn round(&mut self) {
        let key = self.rng.pick(&KEYS);
        match self.rng.between(0, 32) {
            0..3 => {
                let op = RedisOp::Try(CONSTANT.to_owned(), self.rng.between(50, 400));
                self.send(vec![(key, op)]).await;
            }
            3..5 => {
                let other = self.rng.pick(&KEYS);
                self.send(vec![(key, RedisOp::Get), (other, RedisOp::Pttl)])
                    .await;
            }
            5 => {
                self.send(vec![(DELETED, RedisOp::Delete)]).await;
            }
            6..10 => self.share_connection().await,
            10..12 => self.try_or_renew(key).await,
            12..14 => self.add_from_two_connections(key).await,
            14..17 => self.reenter().await,
            17..19 => self.try_both(key).await,
            19..21 => self.release_in_transaction(key).await,
            21..24 => self.renew_beside_hot_lock(key).await,
            _ => self.acquire_and_hold(key).await,
        }
    }

    /// Sends the commands of several holders in one pipeline, without waiting for any reply.
    async fn share_connection(&mut self) {
        let mut commands = Vec::new();
        for _ in 0..self.rng.between(1, 3) {
            let key = self.rng.pick(&KEYS);
            let value = self.new_value();
            let ops = [
                RedisOp::Try(value.clone(), 500),
                RedisOp::Renew(value.clone(), 500),
                RedisOp::Get,
                RedisOp::Try(CONSTANT.to_owned(), 50),
                RedisOp::Release(value),
            ];
            let chosen = ops.into_iter().filter(|_| self.rng.chance(750));
            commands.extend(chosen.map(|op| (key, op)));
        }
        self.send(commands).await;
    }

    async fn acquire_and_hold(&mut self, key: &str) {
        let lease_ms = self.rng.pick(&[100, 300, 800, 2_000]);
        for _ in 0..self.rng.between(1, 5) {
            let value = self.new_value();
            let acquire = RedisOp::Try(value.clone(), lease_ms);
            match self.send(vec![(key, acquire)]).await {
                Some(RedisReply::Ok) => return self.hold(key, value, lease_ms).await,
                // Some libraries release after every failed try.
                Some(_) if self.rng.chance(300) => {
                    self.send(vec![(key, RedisOp::Release(value))]).await;
                }
                _ => self.pause(30).await,
            }
        }
    }

    /// Keeps renewing a lock that an operator breaks, for longer than its lease if that succeeds.
    async fn renew_after_break(&mut self, key: &str, value: String, lease_ms: u64) {
        self.operator.break_lock(false, key).await;
        for _ in 0..3 {
            sleep(Duration::from_millis(lease_ms / 3)).await;
            let renewal = RedisOp::Renew(value.clone(), lease_ms);
            if self.send(vec![(key, renewal)]).await != Some(RedisReply::Ok) {
                return;
            }
        }
    }

    /// Holds a lock, sometimes for longer than its lease.
    async fn hold(&mut self, key: &str, value: String, lease_ms: u64) {
        if self.rng.chance(150) {
            return self.renew_after_break(key, value, lease_ms).await;
        }
        for _ in 0..self.rng.between(0, 3) {
            self.pause(250).await;
            let op = match self.rng.between(0, 3) {
                0 => RedisOp::Get,
                1 => RedisOp::Pttl,
                _ => RedisOp::Renew(value.clone(), lease_ms),
            };
            self.send(vec![(key, op)]).await;
        }
        // 10 % of the holders crash. The others repeat a release that may have been lost.
        for _ in 0..if self.rng.chance(100) { 0 } else { 3 } {
            let release = RedisOp::Release(value.clone());
            if let Some(RedisReply::Integer(_)) = self.send(vec![(key, release)]).await {
                break;
            }
        }
    }
}
