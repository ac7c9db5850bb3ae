//! Evermind: three `evermind serve` with default settings.

use std::fs;

use anyhow::{Context as _, Result};

use super::shared::Caller;
use super::{Kind, LockService, Replicated, Setup, System};
use crate::http::EvermindClient;
use crate::server::{Server, free_ports, until};

/// The key of a cluster that exists for seconds on loopback.
pub(crate) const API_KEY: &str =
    "evk_0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

/// Its admin token.
pub(crate) const ADMIN_TOKEN: &str =
    "fedcba9876543210fedcba9876543210fedcba9876543210fedcba9876543210";

pub(crate) struct Evermind {
    servers: Vec<Server>,
    /// The HTTP address of each server, as `host:port`.
    addresses: Vec<String>,
    asked: evermind_client::Client,
    leader: usize,
}

impl Evermind {
    /// Returns the URLs of all nodes, separated by commas.
    pub(crate) fn urls(&self) -> String {
        let urls = self.asked.endpoints().iter().map(ToString::to_string);
        urls.collect::<Vec<_>>().join(",")
    }

    /// Returns the address of the leader, as `host:port`.
    pub(crate) fn leader_address(&self) -> &str {
        &self.addresses[self.leader]
    }

    /// Returns the term and the newest entry that the leader has applied.
    pub(crate) async fn progress(&self) -> Result<(u64, u64)> {
        let leader = &self.asked.endpoints()[self.leader];
        let status = self.asked.cluster(leader).await?.value;
        Ok((status.term, status.applied_index))
    }

    /// Opens `count` clients that each have their own connection to the leader.
    async fn connections(&mut self, kind: Kind, count: usize) -> Result<Vec<EvermindClient>> {
        self.find_leader().await?;
        let mut clients = Vec::with_capacity(count);
        let address = self.leader_address();
        for _ in 0..count {
            clients.push(if kind == Kind::EvermindRaw {
                EvermindClient::raw(address, API_KEY).await?
            } else {
                EvermindClient::numbered(address, API_KEY).await?
            });
        }
        Ok(clients)
    }
}

impl System for Evermind {
    type Client = Caller;

    async fn start(setup: &Setup) -> Result<Self> {
        let ports = free_ports(6)?;
        let address = |index: usize| format!("127.0.0.1:{}", ports[index]);
        let token_file = setup.dir.join("admin-token");
        fs::write(&token_file, ADMIN_TOKEN).context("writing the admin token")?;
        let members: Vec<String> = (3..6).map(address).collect();
        let mut servers = Vec::new();
        for id in 1..=3 {
            let name = format!("node-{id}");
            let arguments = [
                "serve",
                "--name",
                &name,
                "--data-dir",
                &setup.dir.join(&name).display().to_string(),
                "--listen",
                &address(id - 1),
                "--peer-listen",
                &address(2 + id),
                "--seeds",
                &members.join(","),
                "--admin-token-file",
                &token_file.display().to_string(),
            ]
            .map(str::to_owned);
            let server = Server::start(&setup.dir, &name, &setup.program, &arguments);
            servers.push(server?);
        }
        let addresses: Vec<String> = (0..3).map(address).collect();
        let urls = addresses.iter().map(|address| format!("http://{address}"));
        let admin = evermind_client::Client::admin(urls.clone(), ADMIN_TOKEN)?;
        // The requests of `evermind cluster bootstrap`. Both can be repeated.
        until("the bootstrap", &mut servers, async || {
            let coordinator = &admin.endpoints()[0];
            admin
                .bootstrap(coordinator, &members, None, None, &[], &[])
                .await?;
            Ok(admin.add_first_key(API_KEY).await?)
        })
        .await?;
        let asked = evermind_client::Client::new(urls, API_KEY)?;
        until("Evermind", &mut servers, async || {
            for endpoint in asked.endpoints() {
                let ready = asked.is_ready(endpoint).await?;
                anyhow::ensure!(ready, "a node is not ready");
            }
            Ok(())
        })
        .await?;
        Ok(Self {
            servers,
            addresses,
            asked,
            leader: 0,
        })
    }

    async fn clients(&mut self, kind: Kind, count: usize) -> Result<Vec<Caller>> {
        if !matches!(kind, Kind::EvermindShared | Kind::EvermindUnbatched) {
            let connections = self.connections(kind, count).await?;
            return Ok(connections.into_iter().map(Caller::from).collect());
        }
        self.find_leader().await?;
        // The client starts at a follower, as two of three do.
        let size = self.addresses.len();
        let nodes = (1..=size).map(|offset| (self.leader + offset) % size);
        let urls = nodes.map(|node| format!("http://{}", self.addresses[node]));
        let client = evermind_client::Client::new(urls, API_KEY)?
            .patient()
            .in_order()
            .with_batching(kind == Kind::EvermindShared);
        let caller = |_| Caller::Shared {
            client: client.clone(),
            uuid: String::new(),
        };
        Ok((0..count).map(caller).collect())
    }

    fn servers(&self) -> &[Server] {
        &self.servers
    }

    fn leader(&self) -> usize {
        self.leader
    }
}

impl LockService for Evermind {
    type Waiter = EvermindClient;

    async fn waiters(&mut self, count: usize) -> Result<Vec<EvermindClient>> {
        self.connections(Kind::Evermind, count).await
    }
}

impl Replicated for Evermind {
    async fn find_leader(&mut self) -> Result<()> {
        let asked = &self.asked;
        let found = until("Evermind's leader", &mut self.servers, async || {
            let mut leaders = Vec::new();
            for endpoint in asked.endpoints() {
                leaders.push(asked.cluster(endpoint).await?.value.leader);
            }
            let agreed = leaders.iter().all(|leader| *leader == leaders[0]);
            let leader = leaders[0].filter(|_| agreed);
            leader.with_context(|| format!("the nodes report the leaders {leaders:?}"))
        });
        self.leader = usize::try_from(found.await? - 1)?;
        Ok(())
    }

    async fn client_of(&self, server: usize) -> Result<Caller> {
        Ok(EvermindClient::numbered(&self.addresses[server], API_KEY)
            .await?
            .into())
    }
}
