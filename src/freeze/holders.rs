//! The clients that still hold a lock under a new freeze, and their queues.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use evermind_client::{
    Client, Code, Error, Freeze, FreezeTarget, HistoryQuery, HistoryRecord, LockInfo, LockOf,
};
use evermind_process::exit::{Failure, LOST, TIMED_OUT};
use futures_util::future::try_join_all;
use tokio::time::{sleep, timeout};

use super::show::arguments;
use super::{COVERING_TIMEOUT, find};
use crate::cli::client_error::to_failure;
use crate::cli::{duration, progress, table};
use crate::lock::show::{self, shown};

/// Maximum locks that are shown.
const LOCKS_MAX: usize = 20;
/// Maximum waiters that are shown for each lock.
const QUEUE_MAX: u32 = 10;
/// Maximum records of the history that are searched for waiters. The open ones come first.
const RECORDS_MAX: u32 = 1_000;
/// The pause between two listings of the holders, and so the delay after the last release.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(super) struct Holders<'a> {
    pub(super) client: &'a Client,
    pub(super) tenant: Option<&'a str>,
    pub(super) target: FreezeTarget<'a>,
}

impl Holders<'_> {
    /// Returns the tables of the holders and of their waiters.
    pub(super) async fn report(&self) -> Result<String, Error> {
        let mut locks = self.running(LOCKS_MAX + 1).await?;
        let has_more = locks.len() > LOCKS_MAX;
        locks.truncate(LOCKS_MAX);
        let mut text = if locks.is_empty() {
            "\nNo lock under this freeze is held.\n".to_owned()
        } else {
            format!("\nStill running:\n{}", show::table(&locks))
        };
        if has_more {
            text += "and more: see `evermind lock list`\n";
        }
        let mut keys = self.awaited().await;
        let contended = locks.into_iter().filter(|lock| lock.waiting > 0);
        keys.extend(contended.map(|lock| lock.key));
        Ok(text + &self.queues(&keys).await?)
    }

    /// Returns the table of the waiters behind `freezes`, or nothing if they cannot be read.
    pub(super) async fn waiting_behind(&self, freezes: &[Freeze]) -> String {
        let mut keys = self.awaited().await;
        keys.retain(|key| {
            freezes.iter().any(|freeze| match freeze.target() {
                FreezeTarget::All => true,
                FreezeTarget::Prefix(prefix) => key.starts_with(prefix),
                FreezeTarget::Key(frozen) => key == frozen,
            })
        });
        match timeout(COVERING_TIMEOUT, self.queues(&keys)).await {
            Ok(Ok(text)) => text,
            _ => String::new(),
        }
    }

    /// Returns a warning if the target is probably a mistake, because no client has used it.
    pub(super) async fn doubt(&self) -> Option<String> {
        let target = self.target;
        if target == FreezeTarget::All || !self.records(target, 1).await?.is_empty() {
            return None;
        }
        if let FreezeTarget::Key(key) = target {
            let folder = format!("{key}/");
            let folder = FreezeTarget::Prefix(&folder);
            if let Some([other]) = self.records(folder, 1).await.as_deref() {
                return Some(format!(
                    "no client has used {target}, and its freeze does NOT stop locks such as {:?}; to freeze those, pass {}",
                    other.key,
                    arguments(folder),
                ));
            }
        }
        Some(format!(
            "the history knows no lock for {target}, so this freeze may stop nothing; compare it with the keys in `evermind lock list`"
        ))
    }

    /// Returns the keys that may have waiters. No list has a lock without a holder, but the history
    /// has its open waits.
    async fn awaited(&self) -> BTreeSet<String> {
        if let FreezeTarget::Key(key) = self.target {
            return [key.to_owned()].into();
        }
        let records = self.records(self.target, RECORDS_MAX).await;
        let records = records.into_iter().flatten();
        let waits = records.filter(|it| it.fencing_token.is_none() && it.ended_ms.is_none());
        waits.map(|wait| wait.key).collect()
    }

    /// Returns the first records of the history, or `None` if it cannot be read soon.
    async fn records(&self, target: FreezeTarget<'_>, limit: u32) -> Option<Vec<HistoryRecord>> {
        let (key, prefix) = match target {
            FreezeTarget::All => (None, ""),
            FreezeTarget::Prefix(prefix) => (None, prefix),
            FreezeTarget::Key(key) => (Some(key), ""),
        };
        let query = HistoryQuery {
            identity: self.tenant,
            key,
            prefix,
            limit: Some(limit),
            ..HistoryQuery::default()
        };
        let page = timeout(COVERING_TIMEOUT, self.client.history(&query)).await;
        Some(page.ok()?.ok()?.value.records)
    }

    async fn queues(&self, all: &BTreeSet<String>) -> Result<String, Error> {
        let keys: Vec<&str> = all.iter().take(LOCKS_MAX).map(String::as_str).collect();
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
        if all.len() > keys.len() || pages.iter().any(|page| page.value.cursor.is_some()) {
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
            sleep(left.min(POLL_INTERVAL)).await;
        }
    }

    /// Returns `true` if the freeze still exists, and the first lock that is in use.
    async fn poll(&self) -> Result<(bool, Option<LockInfo>), Error> {
        // In this order, the freeze proves that no client got a lock after the locks were read.
        let first = self.running(1).await?.into_iter().next();
        let freeze = find(self.client, self.tenant, self.target).await?;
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
            let page = (self.client).list_of(self.tenant, prefix, cursor.as_deref(), None, false);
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
            identity: self.tenant,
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
