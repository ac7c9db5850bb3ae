//! The time without grants after the leader is killed or hangs.

use std::cell::Cell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use tokio::time::{sleep, timeout};

use crate::load::{Client as _, Turn};
use crate::server::Server;
use crate::systems::Replicated;

const CLIENTS: usize = 16;
/// Load before the fault.
const WARM_UP: Duration = Duration::from_secs(2);
const GRANT_TIMEOUT: Duration = Duration::from_mins(1);
/// A request may have been forwarded to the failed leader. Its client then tries the next server. The
/// clients have different timeouts, so that one of them soon reaches the new leader.
const GIVE_UP_MS: u64 = 200;
const GIVE_UP_STEP_MS: u64 = 20;
const PAUSE: Duration = Duration::from_millis(10);

/// State shared by the clients, which run on one thread.
#[derive(Default)]
struct Board {
    grants: Cell<u64>,
    failed: Cell<Option<Instant>>,
    /// The first grant of a request that was sent after the fault.
    granted: Cell<Option<Instant>>,
}

impl Board {
    fn granted(&self, asked: Instant) {
        self.grants.set(self.grants.get() + 1);
        let after = self.failed.get().is_some_and(|failed| asked >= failed);
        if after && self.granted.get().is_none() {
            self.granted.set(Some(Instant::now()));
        }
    }
}

/// Applies `fault` to the leader under the load of 16 clients that can use any server. Returns the
/// time until the first grant of a lock that was requested after the fault.
pub(super) async fn first_grant_ms<S: Replicated>(
    mut system: S,
    fault: fn(&Server) -> Result<()>,
) -> Result<f64> {
    system.find_leader().await?;
    let system = Rc::new(system);
    let board = Rc::new(Board::default());
    let mut clients = tokio::task::JoinSet::new();
    for number in 0..CLIENTS {
        clients.spawn_local(work(Rc::clone(&system), number, Rc::clone(&board)));
    }
    sleep(WARM_UP).await;
    ensure!(
        board.grants.get() > 0,
        "nothing was granted before the fault"
    );
    let failed = Instant::now();
    board.failed.set(Some(failed));
    fault(&system.servers()[system.leader()])?;
    let granted = async {
        loop {
            if let Some(granted) = board.granted.get() {
                return granted;
            }
            sleep(Duration::from_millis(1)).await;
        }
    };
    let granted = timeout(GRANT_TIMEOUT, granted).await;
    let granted = granted.context("nothing was granted within a minute of the fault")?;
    // The clients share the servers, which stop when the last client is gone.
    clients.shutdown().await;
    Ok((granted - failed).as_secs_f64() * 1e3)
}

async fn work<S: Replicated>(system: Rc<S>, number: usize, board: Rc<Board>) {
    let give_up = Duration::from_millis(GIVE_UP_MS + GIVE_UP_STEP_MS * number as u64);
    let servers = system.servers().len();
    let mut server = number % servers;
    let mut open = None;
    for cycle in 0_u64.. {
        let turn = Turn {
            key: format!("failover-{number}-{cycle}"),
            owner: format!("{number}"),
        };
        let one_cycle = async {
            let mut client = match open.take() {
                Some(client) => client,
                None => system.client_of(server).await?,
            };
            let asked = Instant::now();
            client.acquire(&turn).await?;
            board.granted(asked);
            client.release(&turn).await?;
            anyhow::Ok(client)
        };
        if let Ok(Ok(client)) = timeout(give_up, one_cycle).await {
            open = Some(client);
        } else {
            server = (server + 1) % servers;
            sleep(PAUSE).await;
        }
    }
}
