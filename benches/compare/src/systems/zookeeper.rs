//! `ZooKeeper`: an ephemeral node is created and deleted.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use zookeeper_client::{Acls, CreateMode, CreateOptions, LockOptions, LockPrefix, OwnedLockClient};

use super::{Kind, LockService, Replicated, Setup, System};
use crate::load::{Client, Turn, Waiter};
use crate::server::{Server, free_ports, until};

/// The server's jar. Its manifest lists its dependencies, which are all in Debian packages.
pub(crate) const JAR: &str = "/usr/share/java/zookeeper.jar";
const JAVA: &str = "/usr/bin/java";
/// Each new session waits for a commit, so several are opened at once. The server's backlog is 50.
const OPENING_MAX: usize = 32;
/// With thousands of clients, a response can take seconds. A short session would then reconnect.
const SESSION_TIMEOUT: Duration = Duration::from_secs(30);
const EPHEMERAL: CreateOptions<'static> = CreateMode::Ephemeral.with_acls(Acls::anyone_all());

pub(crate) struct Zookeeper {
    servers: Vec<Server>,
    /// The client address of each server, as `host:port`.
    addresses: Vec<String>,
    leader: usize,
}

impl System for Zookeeper {
    type Client = ZookeeperClient;

    async fn start(setup: &Setup) -> Result<Self> {
        let ports = free_ports(9)?;
        let mut servers = Vec::new();
        for index in 0..3 {
            let id = index + 1;
            let dir = setup.server_dir(&format!("zookeeper-{id}"))?;
            let write = |name: &str, text: String| {
                let path = dir.join(name);
                fs::write(&path, text).with_context(|| format!("writing {}", path.display()))
            };
            write("myid", id.to_string())?;
            write("zoo.cfg", configuration(&dir, &ports, index))?;
            let force_sync = if setup.kind == Kind::ZookeeperNosync {
                "no"
            } else {
                "yes"
            };
            let arguments = [
                "-cp",
                // The server's own directory comes first. It has no logging configuration, so
                // warnings go to the log.
                &format!("{}:{JAR}", dir.display()),
                &format!("-Dzookeeper.forceSync={force_sync}"),
                "org.apache.zookeeper.server.quorum.QuorumPeerMain",
                &dir.join("zoo.cfg").display().to_string(),
            ]
            .map(str::to_owned);
            let name = format!("zookeeper-{id}");
            servers.push(Server::start(
                &setup.dir,
                &name,
                Path::new(JAVA),
                &arguments,
            )?);
        }
        let mut zookeeper = Self {
            servers,
            addresses: (0..3)
                .map(|index| format!("127.0.0.1:{}", ports[index]))
                .collect(),
            leader: 0,
        };
        zookeeper.find_leader().await?;
        Ok(zookeeper)
    }

    async fn clients(&mut self, _: Kind, count: usize) -> Result<Vec<ZookeeperClient>> {
        self.find_leader().await?;
        let mut clients = Vec::with_capacity(count);
        while clients.len() < count {
            let mut opening = JoinSet::new();
            for _ in 0..OPENING_MAX.min(count - clients.len()) {
                opening.spawn_local(session(self.addresses[self.leader].clone()));
            }
            for session in opening.join_all().await {
                clients.push(ZookeeperClient::new(session?));
            }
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

async fn session(address: String) -> Result<zookeeper_client::Client> {
    let connector = zookeeper_client::Client::connector().with_session_timeout(SESSION_TIMEOUT);
    let session = connector.connect(&address).await;
    session.context("connecting to ZooKeeper")
}

impl LockService for Zookeeper {
    type Waiter = ZookeeperWaiter;

    async fn waiters(&mut self, count: usize) -> Result<Vec<ZookeeperWaiter>> {
        self.find_leader().await?;
        let mut waiters = Vec::with_capacity(count);
        for _ in 0..count {
            waiters.push(ZookeeperWaiter {
                session: session(self.addresses[self.leader].clone()).await?,
                held: None,
            });
        }
        Ok(waiters)
    }
}

impl Replicated for Zookeeper {
    async fn find_leader(&mut self) -> Result<()> {
        let addresses = &self.addresses;
        let found = until("ZooKeeper's leader", &mut self.servers, async || {
            let mut modes = Vec::new();
            for address in addresses {
                modes.push(mode(address).await?);
            }
            let leader = modes.iter().position(|mode| mode == "leader");
            let serving = modes.iter().filter(|mode| *mode == "follower").count();
            leader
                .filter(|_| serving == 2)
                .with_context(|| format!("the servers are {modes:?}"))
        });
        self.leader = found.await?;
        Ok(())
    }

    async fn client_of(&self, server: usize) -> Result<ZookeeperClient> {
        // Without this it would try the same server again for as long as a session lasts.
        let connector = zookeeper_client::Client::connector().with_fail_eagerly();
        let session = connector.connect(&self.addresses[server]).await;
        Ok(ZookeeperClient::new(session?))
    }
}

/// Returns the mode that `srvr` reports: `leader`, `follower`, or `None` while the server does not
/// serve.
async fn mode(address: &str) -> Result<String> {
    let mut stream = TcpStream::connect(address).await.context("connecting")?;
    stream.write_all(b"srvr").await?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    let mode = answer.lines().find_map(|line| line.strip_prefix("Mode: "));
    Ok(mode.unwrap_or_default().to_owned())
}

/// Debian's configuration, with three servers and the connection limits that a benchmark from one
/// address needs.
fn configuration(dir: &Path, ports: &[u16], index: usize) -> String {
    let server = |server: usize| {
        let (id, quorum, election) = (server + 1, ports[3 + server], ports[6 + server]);
        format!("server.{id}=127.0.0.1:{quorum}:{election}\n")
    };
    let servers: String = (0..3).map(server).collect();
    format!(
        "tickTime=2000\ninitLimit=10\nsyncLimit=5\ndataDir={}\n\
         clientPort={}\nclientPortAddress=127.0.0.1\n\
         maxClientCnxns=0\nadmin.enableServer=false\n4lw.commands.whitelist=srvr\n{servers}",
        dir.display(),
        ports[index]
    )
}

pub(crate) struct ZookeeperClient {
    session: zookeeper_client::Client,
    path: String,
}

impl ZookeeperClient {
    fn new(session: zookeeper_client::Client) -> Self {
        Self {
            session,
            path: String::new(),
        }
    }
}

impl Client for ZookeeperClient {
    async fn acquire(&mut self, turn: &Turn) -> Result<()> {
        self.path.clear();
        self.path.push('/');
        self.path.push_str(&turn.key);
        let owner = turn.owner.as_bytes();
        self.session.create(&self.path, owner, &EPHEMERAL).await?;
        Ok(())
    }

    async fn release(&mut self, _: &Turn) -> Result<()> {
        self.session.delete(&self.path, None).await?;
        Ok(())
    }
}

/// Waits with the recipe of Apache Curator: an ephemeral sequential node per client. The first node
/// holds the lock. Each client watches the node before its own.
pub(crate) struct ZookeeperWaiter {
    session: zookeeper_client::Client,
    held: Option<OwnedLockClient>,
}

impl Waiter for ZookeeperWaiter {
    async fn lock(&mut self, turn: &Turn) -> Result<()> {
        let dir = format!("/{}", turn.key);
        let prefix = LockPrefix::new_curator(&dir, "lock-")?;
        let parent = CreateMode::Persistent.with_acls(Acls::anyone_all());
        let options = LockOptions::new(Acls::anyone_all()).with_ancestor_options(parent)?;
        let held = self.session.lock(prefix, turn.owner.as_bytes(), options);
        self.held = Some(held.await?.into_owned());
        Ok(())
    }

    async fn unlock(&mut self, _: &Turn) -> Result<()> {
        // Dropping it deletes the node. The client does not wait for the answer.
        drop(self.held.take().context("no lock is held")?);
        Ok(())
    }
}
