//! The channels of a Sentinel. Only `+switch-master` has messages.

use std::collections::BTreeSet;

use evermind_api::Backend;

use super::Kind;
use crate::connection::listener::Listener;
use crate::error::Error;
use crate::resp::Reply;
use crate::sentinel::{Address, switch_message};

const SWITCH_MASTER: &[u8] = b"+switch-master";
const SUBSCRIPTIONS_MAX: usize = 32;
const CHANNEL_BYTES_MAX: usize = 64;

const NOT_A_SENTINEL_CHANNEL: Error = Error::NotALock(
    "only the channels of a Sentinel and of Redisson's RLock exist; use a lock that polls, or an Evermind client, which waits in a queue",
);
const TOO_MANY: &str = "a connection has at most 32 subscriptions to the channels of a Sentinel";

/// One connection's subscriptions to the channels of a Sentinel.
#[derive(Default)]
pub(super) struct SentinelChannels {
    pub(super) names: BTreeSet<(Kind, Vec<u8>)>,
    /// The master that the client is assumed to know.
    master: Option<Address>,
}

impl SentinelChannels {
    /// Fails unless all of `names` may be inserted into [`Self::names`].
    pub(super) fn prepare<B: Backend>(
        &mut self,
        listener: &Listener<B>,
        kind: Kind,
        names: &[&[u8]],
    ) -> Result<(), Error> {
        let is_allowed = |name: &&[u8]| match kind {
            Kind::Channel => is_sentinel_channel(name),
            Kind::Pattern => *name == b"*",
        };
        if !names.iter().all(is_allowed) {
            return Err(NOT_A_SENTINEL_CHANNEL);
        }
        if self.names.len() + names.len() > SUBSCRIPTIONS_MAX {
            return Err(Error::invalid(TOO_MANY));
        }
        if self.names.is_empty() && !names.is_empty() {
            self.master = Some(listener.topology().master()?.clone());
        }
        Ok(())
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
