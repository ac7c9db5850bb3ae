//! Unauthenticated connections, grouped by address.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use super::Connection;

/// Unauthenticated connections, grouped by IPv4 address or IPv6 /64, and ordered by last activity.
#[derive(Default)]
pub(super) struct Unauthenticated {
    pub(super) by_network: HashMap<IpAddr, BTreeMap<u64, Arc<Connection>>>,
    /// The networks, ordered by their number of connections. On a tie, the network with the oldest
    /// connection sorts last. Eviction takes from the last network.
    pub(super) sizes: BTreeSet<(usize, Reverse<u64>, IpAddr)>,
    pub(super) count: usize,
}

impl Unauthenticated {
    pub(super) fn insert(&mut self, connection: Arc<Connection>) {
        let network = connection.network;
        let own = self.by_network.entry(network).or_default();
        if let Some(rank) = rank(own, network) {
            self.sizes.remove(&rank);
        }
        own.insert(connection.order(), connection);
        self.sizes.extend(rank(own, network));
        self.count += 1;
    }

    pub(super) fn remove(&mut self, connection: &Connection) -> bool {
        self.take(connection.network, connection.order()).is_some()
    }

    /// Removes the longest-idle connection of the client network that has the most connections.
    /// `newcomer` is the network of the new connection that needs a slot. If it ties for the most
    /// connections, the connection is removed from that network.
    pub(super) fn evict_one(&mut self, newcomer: IpAddr) -> Option<Arc<Connection>> {
        let &(most, _, largest) = self.sizes.last()?;
        let own = self.by_network.get(&newcomer).map_or(0, BTreeMap::len);
        let network = if own == most { newcomer } else { largest };
        let (&order, _) = self.by_network.get(&network)?.first_key_value()?;
        self.take(network, order)
    }

    fn take(&mut self, network: IpAddr, order: u64) -> Option<Arc<Connection>> {
        let own = self.by_network.get_mut(&network)?;
        let before = rank(own, network)?;
        let taken = own.remove(&order)?;
        self.sizes.remove(&before);
        match rank(own, network) {
            Some(rank) => drop(self.sizes.insert(rank)),
            None => drop(self.by_network.remove(&network)),
        }
        self.count -= 1;
        Some(taken)
    }
}

fn rank(
    own: &BTreeMap<u64, Arc<Connection>>,
    network: IpAddr,
) -> Option<(usize, Reverse<u64>, IpAddr)> {
    let (first, _) = own.first_key_value()?;
    Some((own.len(), Reverse(*first), network))
}
