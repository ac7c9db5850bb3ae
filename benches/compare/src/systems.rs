//! The systems under comparison.

mod binary;
mod consul;
mod etcd;
mod evermind;
mod hyper_client;
mod kind;
mod limit;
mod postgres;
mod redlock;
mod shared;
mod zookeeper;

use std::path::PathBuf;

use anyhow::{Context as _, Result};

use crate::load::{Client, Waiter};
use crate::server::Server;

pub(crate) use consul::Consul;
pub(crate) use etcd::Etcd;
pub(crate) use evermind::{ADMIN_TOKEN, API_KEY, Evermind};
pub(crate) use kind::Kind;
pub(crate) use limit::Limit;
pub(crate) use postgres::Postgres;
pub(crate) use redlock::Redlock;
pub(crate) use zookeeper::Zookeeper;

/// The servers of one system. Dropping this stops them.
pub(crate) trait System: Sized + 'static {
    type Client: Client + 'static;

    /// Starts the servers and returns when all can serve.
    async fn start(setup: &Setup) -> Result<Self>;

    /// Opens `count` clients of a row that uses these servers. Unless the row specifies otherwise,
    /// each has its own connection to the leader, or to every server if there is no leader.
    async fn clients(&mut self, kind: Kind, count: usize) -> Result<Vec<Self::Client>>;

    fn servers(&self) -> &[Server];

    /// Returns the index of the leader, or 0 if the system has none.
    fn leader(&self) -> usize;
}

/// A system with clients that wait for a lock.
pub(crate) trait LockService: System {
    type Waiter: Waiter + 'static;

    async fn waiters(&mut self, count: usize) -> Result<Vec<Self::Waiter>>;
}

/// A system that elects another leader.
pub(crate) trait Replicated: System {
    /// Finds the leader, once all servers agree on it.
    async fn find_leader(&mut self) -> Result<()>;

    /// Opens a client of one server.
    async fn client_of(&self, server: usize) -> Result<Self::Client>;
}

/// The inputs for starting a system.
pub(crate) struct Setup {
    /// The row that identifies the server configuration.
    pub(crate) kind: Kind,
    /// An empty directory for this system.
    pub(crate) dir: PathBuf,
    /// The server binary.
    pub(crate) program: PathBuf,
}

impl Setup {
    /// Empties the directory, and creates it if necessary.
    pub(crate) fn clear_dir(&self) -> Result<()> {
        let dir = &self.dir;
        if dir.exists() {
            std::fs::remove_dir_all(dir).with_context(|| format!("removing {}", dir.display()))?;
        }
        self.server_dir("").map(drop)
    }

    /// Creates a directory for one of the servers.
    fn server_dir(&self, name: &str) -> Result<PathBuf> {
        let dir = self.dir.join(name);
        std::fs::create_dir_all(&dir).with_context(|| format!("creating {}", dir.display()))?;
        Ok(dir)
    }
}
