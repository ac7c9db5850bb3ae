//! Advisory locks of one `PostgreSQL` server. They exist only in its memory: nothing is written to
//! disk or replicated. A lock belongs to a connection, so each client has its own.

use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use nix::unistd::{Uid, User};
use tokio_postgres::{NoTls, Statement};

use super::{Kind, LockService, Setup, System};
use crate::load::{Client, Turn, Waiter};
use crate::server::{Server, free_ports, until};

pub(crate) const PROGRAM: &str = "/usr/lib/postgresql/15/bin/postgres";
/// The database role, and the account of the server if this process runs as root.
const USER: &str = "postgres";
const LOCK: &str = "SELECT pg_advisory_lock(hashtextextended($1, 0))";
const UNLOCK: &str = "SELECT pg_advisory_unlock(hashtextextended($1, 0))";

pub(crate) struct Postgres {
    servers: [Server; 1],
    port: u16,
}

impl System for Postgres {
    type Client = PostgresClient;

    async fn start(setup: &Setup) -> Result<Self> {
        let port = free_ports(1)?[0];
        let dir = setup.server_dir("postgres")?;
        let mut initdb = Command::new(setup.program.with_file_name("initdb"));
        initdb.args(["--no-sync", "--auth=trust", "--username", USER]);
        initdb.arg(&dir).current_dir(&dir);
        // The arguments of `setpriv`. PostgreSQL refuses to run as root.
        let mut arguments = Vec::new();
        if Uid::effective().is_root() {
            let user = User::from_name(USER)?.context("there is no user postgres")?;
            let (uid, gid) = (user.uid.as_raw(), user.gid.as_raw());
            chown(&dir, Some(uid), Some(gid)).context("giving the directory to postgres")?;
            initdb.uid(uid).gid(gid);
            arguments.extend([format!("--reuid={uid}"), format!("--regid={gid}")]);
            arguments.push("--clear-groups".to_owned());
        }
        let output = initdb.output().context("starting initdb")?;
        let why = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "initdb: {why}");
        arguments.extend([
            "--pdeathsig=KILL".to_owned(),
            setup.program.display().to_string(),
            format!("-D{}", dir.display()),
            format!("--port={port}"),
            "--listen_addresses=127.0.0.1".to_owned(),
            "--unix_socket_directories=".to_owned(),
            "--max_connections=1100".to_owned(),
            // A killed server then leaves no files in /dev/shm.
            "--dynamic_shared_memory_type=mmap".to_owned(),
        ]);
        let setpriv = Path::new("setpriv");
        let mut servers = [Server::start(&setup.dir, "postgres", setpriv, &arguments)?];
        until("PostgreSQL", &mut servers, async || connect(port).await).await?;
        Ok(Self { servers, port })
    }

    async fn clients(&mut self, _: Kind, count: usize) -> Result<Vec<PostgresClient>> {
        self.waiters(count).await
    }

    fn servers(&self) -> &[Server] {
        &self.servers
    }

    fn leader(&self) -> usize {
        0
    }
}

impl LockService for Postgres {
    type Waiter = PostgresClient;

    async fn waiters(&mut self, count: usize) -> Result<Vec<PostgresClient>> {
        let mut clients = Vec::with_capacity(count);
        for _ in 0..count {
            clients.push(connect(self.port).await?);
        }
        Ok(clients)
    }
}

async fn connect(port: u16) -> Result<PostgresClient> {
    let config = format!("hostaddr=127.0.0.1 port={port} user={USER}");
    let connected = tokio_postgres::connect(&config, NoTls).await;
    let (connection, driver) = connected.context("connecting to PostgreSQL")?;
    // This task finishes when the connection closes. The next statement then gets the error.
    tokio::spawn(driver);
    Ok(PostgresClient {
        lock: connection.prepare(LOCK).await?,
        unlock: connection.prepare(UNLOCK).await?,
        connection,
    })
}

pub(crate) struct PostgresClient {
    connection: tokio_postgres::Client,
    lock: Statement,
    unlock: Statement,
}

impl Client for PostgresClient {
    async fn acquire(&mut self, turn: &Turn) -> Result<()> {
        self.connection.execute(&self.lock, &[&turn.key]).await?;
        Ok(())
    }

    async fn release(&mut self, turn: &Turn) -> Result<()> {
        let row = self
            .connection
            .query_one(&self.unlock, &[&turn.key])
            .await?;
        ensure!(row.try_get::<_, bool>(0)?, "the lock is not held");
        Ok(())
    }
}

impl Waiter for PostgresClient {
    async fn lock(&mut self, turn: &Turn) -> Result<()> {
        self.acquire(turn).await
    }

    async fn unlock(&mut self, turn: &Turn) -> Result<()> {
        self.release(turn).await
    }
}
