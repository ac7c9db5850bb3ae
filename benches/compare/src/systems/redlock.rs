//! Redlock on three independent Redis servers: `SET NX PX` on all three at once, and a script that
//! deletes the lock only if this client holds it. Each operation is complete once two servers have
//! done it.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, Cmd, Value};

use super::{Kind, LockService, Setup, System};
use crate::load::{Client, LEASE_MS, Turn, Waiter};
use crate::server::{Server, free_ports, until};

pub(crate) const PROGRAM: &str = "/usr/bin/redis-server";
const MAJORITY: usize = 2;
/// A client that did not get the lock tries again after a random delay of up to 200 ms, as in the
/// implementation that the Redis documentation refers to.
const RETRY_MS_MAX: u64 = 200;
/// From the Redis documentation.
const DELETE_OWN: &str = "if redis.call('get',KEYS[1]) == ARGV[1] then \
     return redis.call('del',KEYS[1]) else return 0 end";

pub(crate) struct Redlock {
    servers: Vec<Server>,
    addresses: Vec<String>,
}

impl System for Redlock {
    type Client = RedlockClient;

    async fn start(setup: &Setup) -> Result<Self> {
        let ports = free_ports(3)?;
        let persistence: &[&str] = match setup.kind {
            Kind::RedlockMemory => &["--appendonly", "no"],
            Kind::RedlockEverysec => &["--appendonly", "yes", "--appendfsync", "everysec"],
            _ => &["--appendonly", "yes", "--appendfsync", "always"],
        };
        let mut servers = Vec::new();
        for port in &ports {
            let name = format!("redis-{port}");
            let dir = setup.server_dir(&name)?.display().to_string();
            let port = port.to_string();
            let common = ["--bind", "127.0.0.1", "--port", &port, "--dir", &dir];
            let arguments: Vec<String> = common
                .into_iter()
                .chain(["--save", ""])
                .chain(persistence.iter().copied())
                .map(str::to_owned)
                .collect();
            servers.push(Server::start(
                &setup.dir,
                &name,
                &setup.program,
                &arguments,
            )?);
        }
        let addresses: Vec<String> = ports
            .iter()
            .map(|port| format!("redis://127.0.0.1:{port}"))
            .collect();
        until("Redis", &mut servers, async || {
            for address in &addresses {
                connect(address).await?;
            }
            Ok(())
        })
        .await?;
        Ok(Self { servers, addresses })
    }

    async fn clients(&mut self, kind: Kind, count: usize) -> Result<Vec<RedlockClient>> {
        let mut script = String::new();
        for address in &self.addresses {
            let mut connection = connect(address).await?;
            let mut load = redis::cmd("SCRIPT");
            load.arg("LOAD").arg(DELETE_OWN);
            script = load.query_async(&mut connection).await?;
        }
        let mut connections = Vec::new();
        let distinct = if kind == Kind::RedlockShared {
            1
        } else {
            count
        };
        for _ in 0..distinct {
            let mut three = Vec::new();
            for address in &self.addresses {
                three.push(connect(address).await?);
            }
            connections.push(three);
        }
        let connections = connections.iter().cycle().take(count).cloned();
        let client = |connections| RedlockClient {
            connections,
            script: script.clone(),
            late: VecDeque::new(),
        };
        Ok(connections.map(client).collect())
    }

    fn servers(&self) -> &[Server] {
        &self.servers
    }

    fn leader(&self) -> usize {
        0
    }
}

impl LockService for Redlock {
    type Waiter = RedlockWaiter;

    async fn waiters(&mut self, count: usize) -> Result<Vec<RedlockWaiter>> {
        let clients = self.clients(Kind::Redlock, count).await?;
        Ok(clients.into_iter().map(RedlockWaiter).collect())
    }
}

async fn connect(address: &str) -> Result<MultiplexedConnection> {
    let client = redis::Client::open(address)?;
    // A timer per command would cost more than the command. The whole load has its own timeout.
    let config = AsyncConnectionConfig::new().set_response_timeout(None);
    let connection = client.get_multiplexed_async_connection_with_config(&config);
    connection
        .await
        .with_context(|| format!("connecting to {address}"))
}

type Answer = Pin<Box<dyn Future<Output = Result<Value, redis::RedisError>>>>;

pub(crate) struct RedlockClient {
    connections: Vec<MultiplexedConnection>,
    script: String,
    /// Pending responses that the majority did not need. They must be awaited: a command whose
    /// response is dropped may never be sent.
    late: VecDeque<Answer>,
}

impl Client for RedlockClient {
    async fn acquire(&mut self, turn: &Turn) -> Result<()> {
        let mut set = redis::cmd("SET");
        set.arg(&turn.key).arg(&turn.owner);
        set.arg("NX").arg("PX").arg(LEASE_MS);
        self.on_majority(set, |answer| *answer == Value::Okay).await
    }

    async fn release(&mut self, turn: &Turn) -> Result<()> {
        let mut delete = redis::cmd("EVALSHA");
        delete.arg(&self.script).arg(1);
        delete.arg(&turn.key).arg(&turn.owner);
        self.on_majority(delete, |answer| *answer == Value::Int(1))
            .await
    }
}

impl RedlockClient {
    /// Sends the command to all three servers and returns once two of them have done it.
    async fn on_majority(&mut self, command: Cmd, is_done: fn(&Value) -> bool) -> Result<()> {
        // Wait for a server that falls behind by more than the last two responses.
        while self.late.len() >= 2 {
            self.late
                .pop_front()
                .expect("it has two")
                .await
                .context("a late answer")?;
        }
        let command = Arc::new(command);
        let mut open: Vec<Answer> = Vec::with_capacity(3);
        for connection in &self.connections {
            let (command, mut connection) = (Arc::clone(&command), connection.clone());
            open.push(Box::pin(async move {
                connection.send_packed_command(&command).await
            }));
        }
        let late = &mut self.late;
        let (mut done, mut refused) = (0, 0);
        let outcome = std::future::poll_fn(|context| {
            while let Some(first) = late.front_mut()
                && first.as_mut().poll(context).is_ready()
            {
                late.pop_front();
            }
            let mut failed = None;
            open.retain_mut(|answer| match answer.as_mut().poll(context) {
                Poll::Pending => true,
                Poll::Ready(Ok(answer)) if is_done(&answer) => {
                    done += 1;
                    false
                }
                Poll::Ready(Ok(_)) => {
                    refused += 1;
                    false
                }
                Poll::Ready(Err(error)) => {
                    failed = Some(error);
                    false
                }
            });
            match failed {
                Some(error) => Poll::Ready(Err(error)),
                None if done >= MAJORITY || refused >= MAJORITY => Poll::Ready(Ok(())),
                None => Poll::Pending,
            }
        });
        outcome.await.context("Redis")?;
        late.extend(open);
        if done < MAJORITY {
            bail!("{refused} of three refused");
        }
        Ok(())
    }
}

/// Tries until it has the lock. Redis has no queue for it.
pub(crate) struct RedlockWaiter(RedlockClient);

impl Waiter for RedlockWaiter {
    async fn lock(&mut self, turn: &Turn) -> Result<()> {
        while self.0.acquire(turn).await.is_err() {
            // One server may have granted the lock.
            let _ = self.0.release(turn).await;
            let random = getrandom::u64().context("generating a random delay")?;
            tokio::time::sleep(Duration::from_millis(random % RETRY_MS_MAX)).await;
        }
        Ok(())
    }

    async fn unlock(&mut self, turn: &Turn) -> Result<()> {
        self.0.release(turn).await
    }
}
