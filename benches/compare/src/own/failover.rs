//! The time without grants after the leader is killed.

use std::cell::Cell;
use std::path::Path;
use std::process::{Command, Stdio};
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use evermind_client::{Acquire, Client, Wait};
use tokio::task::JoinSet;

use crate::load::LEASE_MS;
use crate::systems::{API_KEY, Evermind, Setup, System as _};

const CLIENTS: usize = 16;
/// Load before the kill.
const WARM_UP: Duration = Duration::from_secs(1);
const GRANT_WITHIN: Duration = Duration::from_secs(30);

/// State shared by the clients, which run on one thread.
#[derive(Default)]
struct Board {
    killed: Cell<Option<Instant>>,
    /// The first grant of a request that was sent after the kill.
    granted: Cell<Option<Instant>>,
}

/// Kills the leader with SIGKILL under 16 clients that know every node. Returns the time until the
/// first grant of a lock that was requested after the kill.
pub(super) async fn first_grant(cluster: Evermind) -> Result<Duration> {
    let board = Rc::new(Board::default());
    let mut clients = JoinSet::new();
    for number in 0..CLIENTS {
        let urls = cluster.urls();
        let client = Client::new(urls.split(','), API_KEY)?;
        clients.spawn_local(work(client, number, Rc::clone(&board)));
    }
    tokio::time::sleep(WARM_UP).await;
    let leader = cluster.leader();
    let killed = Instant::now();
    board.killed.set(Some(killed));
    cluster.servers()[leader].kill()?;
    let granted = async {
        loop {
            if let Some(granted) = board.granted.get() {
                return granted;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    let granted = tokio::time::timeout(GRANT_WITHIN, granted).await;
    let granted = granted.context("nothing was granted within 30 s of the kill")?;
    Ok(granted - killed)
}

/// Draws a run of `evermind bench` during which the leader is killed.
pub(super) async fn draw(setup: &Setup, cluster: Evermind, file: &Path) -> Result<()> {
    if file.exists() {
        std::fs::remove_file(file).with_context(|| format!("removing {}", file.display()))?;
    }
    let mut bench = Command::new(&setup.program)
        .args([
            "bench",
            "--clients",
            "16",
            "--duration",
            "8s",
            "--json",
            "--plot",
        ])
        .arg(file)
        .args(["--url", &cluster.urls(), "--api-key", API_KEY])
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .context("cannot start evermind bench")?;
    tokio::time::sleep(Duration::from_secs(4)).await;
    cluster.servers()[cluster.leader()].kill()?;
    // Requests that were open at that moment fail, and so does the run.
    tokio::task::spawn_blocking(move || bench.wait()).await??;
    ensure!(file.exists(), "evermind bench drew no picture");
    eprintln!("the picture of a failover is {}", file.display());
    Ok(())
}

async fn work(client: Client, number: usize, board: Rc<Board>) {
    for turn in 0_u64.. {
        let key = format!("failover-{number}-{turn}");
        let asked = Instant::now();
        let acquire = Acquire {
            wait: Wait::lasting(Duration::ZERO),
            ..Acquire::new(key.clone(), Duration::from_millis(LEASE_MS))
        };
        // The client retries on all nodes for longer than any failover takes.
        let Ok(grant) = client.acquire(&acquire).await else {
            continue;
        };
        let after = board.killed.get().is_some_and(|killed| asked >= killed);
        if after && board.granted.get().is_none() {
            board.granted.set(Some(Instant::now()));
        }
        let _ = client.release(&key, &grant.value.config.uuid).await;
    }
}
