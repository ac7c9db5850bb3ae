//! `evermind freeze add --wait`: waits for the holders under a new freeze.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use evermind_client::{Error, LockInfo};
use evermind_process::exit::{Failure, LOST, TIMED_OUT};
use evermind_process::say;
use tokio::time::{sleep, timeout};

use super::holders::{Holders, LOCKS_MAX};
use super::show::remove_command;
use super::{COVERING_TIMEOUT, find};
use crate::cli::client_error::to_failure;
use crate::cli::progress;
use crate::lock::{explain, show, suggest};

/// The pause between two listings of the holders, and so the delay after the last release.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The pause between two searches for holders that wait. A search costs one request for each lock.
const SEARCH_INTERVAL: Duration = Duration::from_secs(2);

impl Holders<'_> {
    /// Waits until no client holds a lock under the freeze. It outlasts an outage of the cluster.
    pub(super) async fn wait(&self, id: &str, limit: Duration) -> Result<(), Failure> {
        let began = Instant::now();
        let mut next_search = began;
        let mut reported = BTreeSet::new();
        loop {
            let state = match progress::next_item(self.client, self.poll(id)).await {
                Ok(None) => {
                    return Err(Failure::new("the freeze ended during the wait")
                        .hint("new holders can start: add the freeze again, with a later --until if it expired")
                        .code(LOST));
                }
                Ok(Some(locks)) => {
                    let Some(lock) = locks.first() else {
                        return Ok(());
                    };
                    if Instant::now() >= next_search {
                        // The search only explains the wait, so its failure must not end the wait.
                        let search = self.warn_of_frozen_waits(&locks, &mut reported);
                        let _ = timeout(COVERING_TIMEOUT, search).await;
                        next_search = Instant::now() + SEARCH_INTERVAL;
                    }
                    format!("{} still holds {}", show::holder(lock), lock.key)
                }
                Err(error) if error.is_temporary() => format!("its holders are unknown: {error}"),
                Err(error) => {
                    let mut failure = to_failure(error);
                    let start = "the freeze stays in place, but its holders cannot be read: ";
                    failure.message.insert_str(0, start);
                    return Err(failure);
                }
            };
            let left = limit.saturating_sub(began.elapsed());
            if left.is_zero() {
                let message = format!("--wait has passed: the freeze stays in place, but {state}");
                let remove = remove_command(self.tenant, id);
                let hint = format!(
                    "to wait again, repeat the command with --id {id}; `{remove}` ends the freeze"
                );
                return Err(Failure::new(message).hint(hint).code(TIMED_OUT));
            }
            sleep(left.min(POLL_INTERVAL)).await;
        }
    }

    /// Returns the first locks that are in use, or `None` if the freeze has ended.
    async fn poll(&self, id: &str) -> Result<Option<Vec<LockInfo>>, Error> {
        // In this order, the freeze proves that no client got a lock after the locks were read.
        let locks = self.running(1).await?;
        let freeze = find(self.client, self.tenant, self.target, id).await?;
        Ok(freeze.map(|_| locks))
    }

    /// Names the holders that wait for a freeze themselves, unless their ticket is in `reported`.
    async fn warn_of_frozen_waits(
        &self,
        locks: &[LockInfo],
        reported: &mut BTreeSet<u64>,
    ) -> Result<(), Error> {
        for lock in locks.iter().take(LOCKS_MAX) {
            let blockers = self.client.blockers(self.lock(&lock.key)).await?.value;
            for wait in &blockers.frozen_waits {
                if wait
                    .waiter
                    .ticket
                    .is_some_and(|ticket| reported.insert(ticket))
                {
                    let admit = suggest::admit(self.tenant, &wait.key, wait.waiter.ticket);
                    say!(
                        "warning: {} stays held, because {}",
                        lock.key,
                        explain::frozen_sentence(wait)
                    );
                    say!("hint: to let it finish, run `{admit}`");
                }
            }
        }
        Ok(())
    }
}
