//! Consul with the minimum that makes a lock: a session is created in advance, and each acquire
//! and each release is one write of a key. The clients talk to a server, without a client agent.

use anyhow::{Context as _, Result, ensure};
use http::Method;
use serde_json::{Value, json};

use super::hyper_client::HyperClient;
use super::{Kind, LockService, Replicated, Setup, System};
use crate::load::{Client, Turn, Waiter};
use crate::server::{Server, free_ports, until};

/// The TTL is longer than any run. Without health checks, the session outlives a killed server.
const SESSION: &str = r#"{"TTL":"3600s","Checks":[],"NodeChecks":[]}"#;

pub(crate) struct Consul {
    servers: Vec<Server>,
    /// The HTTP address of each server, as `host:port`.
    addresses: Vec<String>,
    /// The address of each server in Raft.
    peers: Vec<String>,
    leader: usize,
    /// The session of all clients that do not wait.
    session: String,
}

impl System for Consul {
    type Client = ConsulClient;

    async fn start(setup: &Setup) -> Result<Self> {
        let ports = free_ports(9)?;
        let (http, raft, gossip) = (&ports[..3], &ports[3..6], &ports[6..]);
        let addresses = |ports: &[u16]| -> Vec<String> {
            ports
                .iter()
                .map(|port| format!("127.0.0.1:{port}"))
                .collect()
        };
        let mut servers = Vec::new();
        for index in 0..3 {
            let name = format!("consul-{index}");
            let config = json!({
                "server": true,
                "bootstrap_expect": 3,
                "node_name": name,
                "data_dir": setup.server_dir(&name)?,
                "bind_addr": "127.0.0.1",
                "retry_join": addresses(gossip),
                "retry_interval": "1s",
                "ports": {
                    "http": http[index], "server": raft[index], "serf_lan": gossip[index],
                    "serf_wan": -1, "dns": -1,
                },
                // All clients have the same address. The default allows 200 connections.
                "limits": { "http_max_conns_per_client": 10_000 },
                // The timing that Consul's manual recommends for production.
                "performance": { "raft_multiplier": 1 },
                "disable_update_check": true,
                "log_level": "warn",
            });
            let file = format!("{name}.json");
            std::fs::write(setup.dir.join(&file), config.to_string())
                .with_context(|| format!("writing {file}"))?;
            let arguments = ["agent".to_owned(), format!("-config-file={file}")];
            servers.push(Server::start(
                &setup.dir,
                &name,
                &setup.program,
                &arguments,
            )?);
        }
        let mut consul = Self {
            servers,
            addresses: addresses(http),
            peers: addresses(raft),
            leader: 0,
            session: String::new(),
        };
        consul.find_leader().await?;
        let address = &consul.addresses[consul.leader];
        // A session needs its server to be in the catalog, which happens after the election.
        let opened = until("Consul's session", &mut consul.servers, async || {
            ConsulClient::with_new_session(address).await
        });
        consul.session = opened.await?.session;
        Ok(consul)
    }

    async fn clients(&mut self, _: Kind, count: usize) -> Result<Vec<ConsulClient>> {
        self.find_leader().await?;
        let mut clients = Vec::with_capacity(count);
        for _ in 0..count {
            clients.push(self.client_of(self.leader).await?);
        }
        Ok(clients)
    }

    fn servers(&self) -> &[Server] {
        &self.servers
    }

    fn leader(&self) -> usize {
        self.leader
    }
}

impl LockService for Consul {
    type Waiter = ConsulClient;

    async fn waiters(&mut self, count: usize) -> Result<Vec<ConsulClient>> {
        self.find_leader().await?;
        let mut waiters = Vec::with_capacity(count);
        for _ in 0..count {
            waiters.push(ConsulClient::with_new_session(&self.addresses[self.leader]).await?);
        }
        Ok(waiters)
    }
}

impl Replicated for Consul {
    async fn find_leader(&mut self) -> Result<()> {
        let (addresses, peers) = (&self.addresses, &self.peers);
        let found = until("Consul's leader", &mut self.servers, async || {
            let mut seen: Vec<String> = Vec::new();
            for address in addresses {
                let mut http = HyperClient::connect(address).await?;
                let answer = http.send(Method::GET, "/v1/status/leader", String::new());
                seen.push(serde_json::from_slice(answer.await?.body())?);
            }
            let agree = seen.iter().all(|leader| *leader == seen[0]);
            ensure!(agree, "the servers name {seen:?}");
            let index = peers.iter().position(|peer| *peer == seen[0]);
            index.context("no server is the leader")
        });
        self.leader = found.await?;
        Ok(())
    }

    async fn client_of(&self, server: usize) -> Result<ConsulClient> {
        Ok(ConsulClient {
            http: HyperClient::connect(&self.addresses[server]).await?,
            session: self.session.clone(),
        })
    }
}

pub(crate) struct ConsulClient {
    http: HyperClient,
    session: String,
}

impl ConsulClient {
    async fn with_new_session(address: &str) -> Result<Self> {
        let mut http = HyperClient::connect(address).await?;
        let answer = http.send(Method::PUT, "/v1/session/create", SESSION.to_owned());
        let answer: Value = serde_json::from_slice(answer.await?.body())?;
        let session = answer["ID"].as_str().context("a session without an ID")?;
        let session = session.to_owned();
        Ok(Self { http, session })
    }

    /// Returns `true` if the action, `acquire` or `release`, succeeded.
    async fn put(&mut self, action: &str, turn: &Turn) -> Result<bool> {
        let path = format!("/v1/kv/{}?{action}={}", turn.key, self.session);
        let answer = self.http.send(Method::PUT, &path, turn.owner.clone());
        Ok(answer.await?.body().starts_with(b"true"))
    }
}

impl Client for ConsulClient {
    async fn acquire(&mut self, turn: &Turn) -> Result<()> {
        ensure!(self.put("acquire", turn).await?, "the key is held");
        Ok(())
    }

    async fn release(&mut self, turn: &Turn) -> Result<()> {
        ensure!(self.put("release", turn).await?, "the key is not held");
        Ok(())
    }
}

/// Consul has no queue: each waiter watches the key with blocking queries, and tries again when
/// the key is free.
impl Waiter for ConsulClient {
    async fn lock(&mut self, turn: &Turn) -> Result<()> {
        while !self.put("acquire", turn).await? {
            let mut index = 0;
            loop {
                let path = format!("/v1/kv/{}?index={index}", turn.key);
                let answer = self.http.send(Method::GET, &path, String::new()).await?;
                let entries: Value = serde_json::from_slice(answer.body())?;
                if entries[0]["Session"].is_null() {
                    break;
                }
                let changed = entries[0]["ModifyIndex"].as_u64();
                index = changed.context("a key without an index")?;
            }
        }
        Ok(())
    }

    async fn unlock(&mut self, turn: &Turn) -> Result<()> {
        self.release(turn).await
    }
}
