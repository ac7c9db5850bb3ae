//! One lock that many clients wait for.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use tokio::task::JoinSet;

use crate::load::{Turn, Waiter};
use crate::results::Spread;
use crate::systems::LockService;

const CLIENTS: usize = 32;
/// The time until all clients wait.
const SETTLE: Duration = Duration::from_secs(1);

/// State shared by the clients, which run on one thread.
#[derive(Default)]
struct Board {
    /// The time at which the last holder began to release, and its client number.
    released: Cell<Option<(Instant, usize)>>,
    took_ms: RefCell<Vec<f64>>,
}

impl Board {
    /// Records a grant to a client that was already waiting when another one released the lock.
    fn granted(&self, client: usize, asked: Instant) {
        if let Some((released, by)) = self.released.take()
            && by != client
            && asked < released
        {
            let ms = released.elapsed().as_secs_f64() * 1e3;
            self.took_ms.borrow_mut().push(ms);
        }
    }
}

/// Returns the median time from a release to the grant of the next client.
pub(super) async fn p50_ms<S: LockService>(system: &mut S, duration: Duration) -> Result<f64> {
    let board = Rc::new(Board::default());
    let mut clients = JoinSet::new();
    for (number, waiter) in system.waiters(CLIENTS).await?.into_iter().enumerate() {
        clients.spawn_local(work(waiter, number, Rc::clone(&board)));
    }
    let measured = async {
        tokio::time::sleep(SETTLE).await;
        board.took_ms.borrow_mut().clear();
        tokio::time::sleep(duration).await;
    };
    tokio::select! {
        () = measured => {}
        Some(ended) = clients.join_next() => {
            ended.context("a client")??;
            bail!("a client stopped early");
        }
    }
    let took_ms = board.took_ms.take();
    let spread = Spread::of(took_ms).context("no client got the lock from another one")?;
    Ok(spread.median)
}

async fn work(mut client: impl Waiter, number: usize, board: Rc<Board>) -> Result<()> {
    for cycle in 0_u64.. {
        let turn = Turn {
            key: "hand-off".to_owned(),
            owner: format!("{number}-{cycle}"),
        };
        let asked = Instant::now();
        client.lock(&turn).await.context("lock")?;
        board.granted(number, asked);
        board.released.set(Some((Instant::now(), number)));
        client.unlock(&turn).await.context("unlock")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_grant_to_a_client_that_waited_is_a_hand_off() {
        let board = Board::default();
        let grants = |client, asked| {
            board.granted(client, asked);
            board.took_ms.take().len()
        };
        let before = Instant::now();
        assert_eq!(grants(1, before), 0, "no client held it");
        board.released.set(Some((Instant::now(), 7)));
        assert_eq!(grants(8, before), 1);
        board.released.set(Some((Instant::now(), 7)));
        assert_eq!(grants(7, before), 0, "the same client");
        board.released.set(Some((before, 7)));
        assert_eq!(grants(8, Instant::now()), 0, "it did not wait yet");
    }
}
