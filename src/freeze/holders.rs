//! The clients that still hold a lock under a new freeze, and their queues.

use std::time::{Duration, Instant};

use evermind_client::{Client, Code, Error, FreezeTarget, LockInfo, LockOf};
use evermind_process::exit::{Failure, LOST, TIMED_OUT};
use futures_util::future::try_join_all;
use tokio::time::sleep;

use super::find;
use crate::cli::client_error::to_failure;
use crate::cli::{duration, progress, table};
use crate::lock::show::{self, shown};

/// Maximum locks that are shown.
const LOCKS_MAX: usize = 20;
/// Maximum waiters that are shown for each lock.
const QUEUE_MAX: u32 = 10;
const POLL_EVERY: Duration = Duration::from_millis(500);

pub(super) struct Holders<'a> {
    pub(super) client: &'a Client,
    pub(super) identity: Option<&'a str>,
    pub(super) target: FreezeTarget<'a>,
}

impl Holders<'_> {
    /// Returns the tables of the holders and of their waiters.
    pub(super) async fn report(&self) -> Result<String, Error> {
        let mut locks = self.running(LOCKS_MAX + 1).await?;
        let has_more = locks.len() > LOCKS_MAX;
        locks.truncate(LOCKS_MAX);
        let mut text = if locks.is_empty() {
            "\nNobody is running.\n".to_owned()
        } else {
            format!("\nStill running:\n{}", show::table(&locks))
        };
        if has_more {
            text += "and more: see `evermind lock list`\n";
        }
        let contended = locks.iter().filter(|lock| lock.waiting > 0);
        let keys: Vec<&str> = match self.target {
            // A lock can have waiters without a holder, but no list has such locks.
            FreezeTarget::Key(key) => vec![key],
            _ => contended.map(|lock| lock.key.as_str()).collect(),
        };
        Ok(text + &self.queues(&keys).await?)
    }

    async fn queues(&self, keys: &[&str]) -> Result<String, Error> {
        let read = |key| self.client.waiters(self.lock(key), None, Some(QUEUE_MAX));
        let pages = try_join_all(keys.iter().copied().map(read)).await?;
        let mut rows = Vec::new();
        for (key, page) in keys.iter().zip(&pages) {
            rows.extend(page.value.waiters.iter().map(|waiter| {
                let (owner, waited) = (waiter.owner.as_deref(), waiter.waited_ms);
                vec![(*key).to_owned(), shown(owner), duration::show(waited)]
            }));
        }
        if rows.is_empty() {
            return Ok(String::new());
        }
        let table = table::render(&["KEY", "OWNER", "WAITED"], &rows);
        let mut text = format!("\nWaiting:\n{table}");
        if pages.iter().any(|page| page.value.cursor.is_some()) {
            text += "and more: see `evermind lock waiters KEY`\n";
        }
        Ok(text)
    }

    /// Waits until no client holds a lock under the freeze. It outlasts an outage of the cluster.
    pub(super) async fn wait(&self, limit: Duration) -> Result<(), Failure> {
        let began = Instant::now();
        loop {
            let state = match progress::next_item(self.client, self.poll()).await {
                Ok((false, _)) => {
                    return Err(Failure::new("the freeze ended during the wait")
                        .hint("new holders can start: add the freeze again, with a later --until if it expired")
                        .code(LOST));
                }
                Ok((true, None)) => return Ok(()),
                Ok((true, Some(lock))) => {
                    format!("{} still holds {}", show::holder(&lock), lock.key)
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
                return Err(Failure::new(message)
                    .hint("to wait again, repeat the command with --replace; `evermind freeze remove` ends the freeze")
                    .code(TIMED_OUT));
            }
            sleep(left.min(POLL_EVERY)).await;
        }
    }

    /// Returns `true` if the freeze still exists, and the first lock that is in use.
    async fn poll(&self) -> Result<(bool, Option<LockInfo>), Error> {
        // In this order, the freeze proves that no client got a lock after the locks were read.
        let first = self.running(1).await?.into_iter().next();
        let freeze = find(self.client, self.identity, self.target).await?;
        Ok((freeze.is_some(), first))
    }

    /// Returns the first locks that are in use: all of them, or at least `enough`.
    async fn running(&self, enough: usize) -> Result<Vec<LockInfo>, Error> {
        let prefix = match self.target {
            FreezeTarget::All => "",
            FreezeTarget::Prefix(prefix) => prefix,
            FreezeTarget::Key(key) => {
                return match self.client.lock_of(self.lock(key)).await {
                    Ok(lock) => Ok([lock.value].into_iter().filter(is_running).collect()),
                    Err(error) if error.code() == Some(&Code::LockNotFound) => Ok(Vec::new()),
                    Err(error) => Err(error),
                };
            }
        };
        let (mut locks, mut cursor) = (Vec::new(), None::<String>);
        loop {
            let page = (self.client).list_of(self.identity, prefix, cursor.as_deref(), None, false);
            let page = page.await?.value;
            locks.extend(page.locks.into_iter().filter(is_running));
            cursor = page.cursor;
            if cursor.is_none() || locks.len() >= enough {
                return Ok(locks);
            }
        }
    }

    fn lock<'a>(&'a self, key: &'a str) -> LockOf<'a> {
        LockOf {
            identity: self.identity,
            key,
        }
    }
}

/// Returns `false` if every holder has finished, and only `--after` or `--min-hold` keeps the lock.
/// During a lock delay, the former holder may still be working.
fn is_running(lock: &LockInfo) -> bool {
    let finished = lock.holders.iter().filter(|holder| holder.released).count();
    match lock.holder_count {
        Some(count) => count > finished as u64,
        None => !lock.released,
    }
}
