//! Many locks that are held at the same time.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use tokio::task::JoinSet;

use crate::load::{Client, Turn};
use crate::systems::{Kind, System};

const LOCKS: usize = 100_000;
const CLIENTS: usize = 64;
/// A snapshot of the locks needs memory too. Evermind checks every two seconds whether one is due.
const SETTLE: Duration = Duration::from_secs(5);

/// Returns the time to acquire the locks, and the leader's peak memory with them.
pub(super) async fn seconds_and_mb<S: System>(system: &mut S, kind: Kind) -> Result<[f64; 2]> {
    let clients = system.clients(kind, CLIENTS).await?;
    let start = Instant::now();
    let mut takers = JoinSet::new();
    for (number, client) in clients.into_iter().enumerate() {
        takers.spawn_local(take(client, number));
    }
    // ZooKeeper deletes the locks of a client that is gone.
    let mut holders = Vec::new();
    while let Some(taken) = takers.join_next().await {
        holders.push(taken.context("a client")??);
    }
    let took = start.elapsed().as_secs_f64();
    tokio::time::sleep(SETTLE).await;
    let peak_mb = system.servers()[system.leader()].peak_memory_mb()?;
    Ok([took, peak_mb])
}

async fn take<C: Client>(mut client: C, number: usize) -> Result<C> {
    for lock in (number..LOCKS).step_by(CLIENTS) {
        let turn = Turn {
            key: format!("held-{lock}"),
            owner: format!("holder-{number}"),
        };
        client.acquire(&turn).await.context("acquire")?;
    }
    Ok(client)
}
