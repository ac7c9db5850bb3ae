//! The channels on which Redisson waits for a lock.
//!
//! A waiter subscribes, tries the lock again, and sleeps until a message arrives or the lease ends.
//! The try goes through the log after the subscription was confirmed. Every node therefore applies
//! a later release after that confirmation, whichever node the try went to.
//!
//! A message makes each waiter pay for an attempt, so none is sent for a lock that is held again.
//! The end of that grant is announced in turn.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use evermind_api::{Backend, Gateway, GatewayClient, Problem};
use evermind_lock::names::Key;
use evermind_raft::node::ReleaseWatch;
use tokio::time::{Instant, timeout_at};

use crate::error::Error;
use crate::names::{LOCK_CHANNEL, lock_key, without_added_braces};
use crate::resp::Reply;

const CHANNELS_MAX: usize = 1_024;
/// A node without a leader sees no release. A waiter sends nothing, so a timer must notice that.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

const TOO_MANY: &str =
    "a connection subscribes to at most 1024 channels of locks; use more connections";
const NOT_A_LOCK_CHANNEL: &str = "the channel of a lock is redisson_lock__channel:{name}";
const OTHER_TENANT: &str = "this connection has subscribed to the locks of another tenant; use a new connection for another tenant's API key";

/// One connection's subscriptions to the channels of locks.
#[derive(Default)]
pub(super) struct LockChannels {
    /// The one or two locks of each channel.
    channels: BTreeMap<Vec<u8>, Vec<Key>>,
    /// Exists while there are channels.
    active: Option<Active>,
}

struct Active {
    watch: ReleaseWatch,
    check_at: Instant,
}

impl LockChannels {
    pub(super) fn names(&self) -> impl ExactSizeIterator<Item = &Vec<u8>> {
        self.channels.keys()
    }

    pub(super) fn contains(&self, channel: &[u8]) -> bool {
        self.channels.contains_key(channel)
    }

    /// Subscribes to all of the new `channels` or none. Returns the messages for the locks that are
    /// free, whose release a client may have missed while it was reconnecting.
    pub(super) fn add<B: Backend>(
        &mut self,
        gateway: &Gateway<B>,
        client: &GatewayClient<B>,
        database: u16,
        channels: &BTreeSet<&[u8]>,
    ) -> Result<Vec<Reply>, Error> {
        self.check_tenant(client)?;
        if channels.is_empty() {
            return Ok(Vec::new());
        }
        if self.channels.len() + channels.len() > CHANNELS_MAX {
            return Err(Error::invalid(TOO_MANY));
        }
        let mut new = BTreeMap::new();
        for &channel in channels {
            new.insert(channel.to_vec(), allowed_locks(client, database, channel)?);
        }
        let ((licence, _), tenant) = client.key().zip(client.tenant()).ok_or(Error::NoAuth)?;
        let active = self.active.get_or_insert_with(|| Active {
            watch: gateway.watch_releases(licence, tenant),
            check_at: Instant::now() + CHECK_INTERVAL,
        });
        let keys: Vec<_> = new.values().flatten().cloned().collect();
        if let Err(refusal) = active.watch.add(&keys) {
            self.stop_if_empty();
            return Err(Error::from(&Problem::from(refusal)));
        }
        // Usually nobody uses one of a channel's two locks, so that lock is always free.
        let free = new
            .iter()
            .filter(|(_, keys)| keys.iter().all(|key| is_vacant(client, key)));
        let messages = free.map(|(channel, _)| message(channel)).collect();
        self.channels.extend(new);
        Ok(messages)
    }

    pub(super) fn remove(&mut self, channel: &[u8]) {
        if let (Some(keys), Some(active)) = (self.channels.remove(channel), &mut self.active) {
            for key in &keys {
                active.watch.remove(key);
            }
        }
        self.stop_if_empty();
    }

    fn stop_if_empty(&mut self) {
        if self.channels.is_empty() {
            self.active = None;
        }
    }

    /// Waits until locks may have become free, and returns their number. Returns 0 when the
    /// connection is due for a check. Cancel-safe.
    pub(super) async fn changed(&self) -> usize {
        let Some(active) = &self.active else {
            return std::future::pending().await;
        };
        let changed = timeout_at(active.check_at, active.watch.changed());
        changed.await.unwrap_or(0)
    }

    /// Returns the messages for the locks that have become free. Fails if `AUTH` has changed the
    /// connection's tenant.
    pub(super) fn take_messages<B: Backend>(
        &mut self,
        client: &GatewayClient<B>,
    ) -> Result<Vec<Reply>, Error> {
        self.check_tenant(client)?;
        let Some(active) = &mut self.active else {
            return Ok(Vec::new());
        };
        active.check_at = Instant::now() + CHECK_INTERVAL;
        let mut free = active.watch.take();
        free.retain(|key| is_vacant(client, key));
        let channels = self.channels.iter();
        let due = channels.filter(|(_, keys)| keys.iter().any(|key| free.contains(key)));
        Ok(due.map(|(channel, _)| message(channel)).collect())
    }

    fn check_tenant<B: Backend>(&self, client: &GatewayClient<B>) -> Result<(), Error> {
        match &self.active {
            Some(active) if Some(active.watch.tenant()) != client.tenant() => {
                Err(Error::invalid(OTHER_TENANT))
            }
            _ => Ok(()),
        }
    }
}

/// Returns the names of the locks for which Redisson uses `channel`. It puts a name in braces
/// unless the name has one, so the locks `a` and `{a}` share a channel.
fn lock_names(channel: &[u8]) -> Vec<&[u8]> {
    match channel.strip_prefix(LOCK_CHANNEL) {
        Some(name) if name.contains(&b'{') => without_added_braces(name)
            .into_iter()
            .chain([name])
            .collect(),
        _ => Vec::new(),
    }
}

/// Returns the locks of `channel` that the connection may use. Fails if there is none.
fn allowed_locks<B: Backend>(
    client: &GatewayClient<B>,
    database: u16,
    channel: &[u8],
) -> Result<Vec<Key>, Error> {
    let mut keys = Vec::new();
    let mut first_error = None;
    for name in lock_names(channel) {
        let allowed = lock_key(database, name).and_then(|key| match client.is_vacant(&key) {
            Ok(_) => Ok(key),
            Err(problem) => Err(Error::from(&problem)),
        });
        match allowed {
            Ok(key) => keys.push(key),
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    if keys.is_empty() {
        return Err(first_error.unwrap_or(Error::NotALock(NOT_A_LOCK_CHANNEL)));
    }
    Ok(keys)
}

/// Returns `false` also if `AUTH` has replaced the API key by one that does not allow the lock.
fn is_vacant<B: Backend>(client: &GatewayClient<B>, key: &Key) -> bool {
    client.is_vacant(key).unwrap_or(false)
}

fn message(channel: &[u8]) -> Reply {
    let channel = Reply::Bulk(channel.to_vec());
    Reply::Push(vec![Reply::text("message"), channel, Reply::text("0")])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_channel_belongs_to_every_lock_for_which_redisson_uses_it() {
        for (suffix, expected) in [
            ("{a}", "a {a}"),
            ("{a}b}", "a}b {a}b}"),
            ("{a}:b", "{a}:b"),
            ("{a}{b}", "{a}{b}"),
            ("a{", "a{"),
            ("a", ""),
            ("", ""),
        ] {
            let channel = [LOCK_CHANNEL, suffix.as_bytes()].concat();
            let names = lock_names(&channel).join(&b' ');
            assert_eq!(String::from_utf8_lossy(&names), expected);
        }
    }
}
