//! Subscriptions to the channels of a Sentinel. Only `+switch-master` has messages.

use std::collections::BTreeSet;

use evermind_api::Backend;

use super::listener::Listener;
use crate::error::Error;
use crate::resp::Reply;
use crate::sentinel::{Address, switch_message};

const SWITCH_MASTER: &[u8] = b"+switch-master";
const SUBSCRIPTIONS_MAX: usize = 32;
const CHANNEL_BYTES_MAX: usize = 64;

const NOT_A_SENTINEL_CHANNEL: Error = Error::NotALock(
    "only the channels of a Sentinel exist; use a lock that polls, or an Evermind client, which waits in a queue",
);

/// The two kinds of subscription.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Channel,
    /// Only the pattern `*` is allowed.
    Pattern,
}

#[derive(Default)]
pub(super) struct Subscriptions {
    names: BTreeSet<(Kind, Vec<u8>)>,
    /// The master that the client is assumed to know.
    master: Option<Address>,
}

impl Subscriptions {
    pub(super) fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    /// Subscribes to all of `names` or none, and returns a confirmation for each.
    pub(super) fn add<B: Backend>(
        &mut self,
        listener: &Listener<B>,
        kind: Kind,
        names: &[&[u8]],
    ) -> Result<Vec<Reply>, Error> {
        let command = match kind {
            Kind::Channel => "subscribe",
            Kind::Pattern => "psubscribe",
        };
        let is_allowed = |name: &&[u8]| match kind {
            Kind::Channel => is_sentinel_channel(name),
            Kind::Pattern => *name == b"*",
        };
        if names.is_empty() {
            return Err(Error::Arity(command));
        }
        if !names.iter().all(is_allowed) || self.names.len() + names.len() > SUBSCRIPTIONS_MAX {
            return Err(NOT_A_SENTINEL_CHANNEL);
        }
        if self.is_empty() {
            self.master = Some(listener.topology().master()?.clone());
        }
        let confirmations = names.iter().map(|name| {
            self.names.insert((kind, name.to_vec()));
            self.confirmation(command, Reply::Bulk(name.to_vec()))
        });
        Ok(confirmations.collect())
    }

    /// Ends the subscriptions to `names`, or all of `kind`, and returns a confirmation for each.
    pub(super) fn remove(&mut self, kind: Kind, names: &[&[u8]]) -> Vec<Reply> {
        let command = match kind {
            Kind::Channel => "unsubscribe",
            Kind::Pattern => "punsubscribe",
        };
        let mut names: Vec<_> = names.iter().map(|name| name.to_vec()).collect();
        if names.is_empty() {
            let own = self.names.iter().filter(|(of, _)| *of == kind);
            names.extend(own.map(|(_, name)| name.clone()));
        }
        if names.is_empty() {
            return vec![self.confirmation(command, Reply::Null)];
        }
        let confirmations = names.into_iter().map(|name| {
            self.names.remove(&(kind, name.clone()));
            self.confirmation(command, Reply::Bulk(name))
        });
        confirmations.collect()
    }

    fn confirmation(&self, command: &str, name: Reply) -> Reply {
        let count = i64::try_from(self.names.len()).expect("there are few subscriptions");
        Reply::Push(vec![Reply::text(command), name, Reply::Integer(count)])
    }

    /// Waits for another leader, and returns the messages that announce it. Cancel-safe.
    pub(super) async fn next_messages<B: Backend>(&mut self, listener: &Listener<B>) -> Vec<Reply> {
        let Some(old) = self.master.as_mut().filter(|_| !self.names.is_empty()) else {
            return std::future::pending().await;
        };
        let leader = listener.gateway.next_leader(Some(old.node)).await;
        let topology = listener.topology();
        let Some(new) = topology.address(leader) else {
            old.node = leader;
            return Vec::new();
        };
        let channel = Reply::Bulk(SWITCH_MASTER.to_vec());
        let text = Reply::text(switch_message(old, new));
        old.clone_from(new);
        let messages = self.names.iter().filter_map(|(kind, name)| {
            let mut message = match kind {
                Kind::Channel if name == SWITCH_MASTER => vec![Reply::text("message")],
                Kind::Channel => return None,
                Kind::Pattern => vec![Reply::text("pmessage"), Reply::Bulk(name.clone())],
            };
            message.extend([channel.clone(), text.clone()]);
            Some(Reply::Push(message))
        });
        messages.collect()
    }
}

/// Returns `true` for the name of an event of Redis Sentinel. Lettuce subscribes to the three that
/// have no sign.
fn is_sentinel_channel(name: &[u8]) -> bool {
    match name {
        [b'+' | b'-', ..] => name.len() <= CHANNEL_BYTES_MAX,
        b"failover-end" | b"failover-end-for-timeout" | b"fix-slave-config" => true,
        _ => false,
    }
}
