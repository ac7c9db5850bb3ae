//! The addresses of the peers.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use evermind_lock::command::NodeId;
use parking_lot::RwLock;

/// The `host:port` of each node, and its last known IP addresses in case DNS fails. Clones share
/// their entries.
#[derive(Debug, Clone, Default)]
pub struct AddressBook {
    entries: Arc<RwLock<BTreeMap<NodeId, Addresses>>>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Addresses {
    /// The address that the node last advertised.
    current: String,
    /// The address in this node's configuration.
    configured: Option<String>,
    /// The address at which the node last replied to a survey of the seeds.
    found: Option<String>,
    last_known: LastKnown,
}

/// The IP addresses at which a peer was seen in handshakes. Used when DNS fails or is stale.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct LastKnown {
    /// The `ip:port` of the last connection to the node.
    pub(crate) reached: Option<String>,
    /// The source IP address of the last connection from the node, with the port that the node
    /// advertises. Wrong behind NAT.
    pub(crate) source: Option<String>,
}

impl AddressBook {
    /// Creates an address book with the configured addresses.
    pub fn new(entries: impl IntoIterator<Item = (NodeId, String)>) -> Self {
        let configured = |(node, address): (NodeId, String)| {
            let addresses = Addresses {
                current: address.clone(),
                configured: Some(address),
                found: None,
                last_known: LastKnown::default(),
            };
            (node, addresses)
        };
        Self {
            entries: Arc::new(RwLock::new(entries.into_iter().map(configured).collect())),
        }
    }

    /// Sets the address for the next connections to `node`. Open connections are kept.
    pub fn set(&self, node: NodeId, address: impl Into<String>) {
        let mut entries = self.entries.write();
        let (known, address) = (entries.entry(node).or_default(), address.into());
        if known.current != address {
            known.current = address;
            known.last_known = LastKnown::default();
        }
    }

    /// Records another address to try if `node` is unreachable at its current one. Does nothing if
    /// the node is unknown.
    pub(crate) fn set_found(&self, node: NodeId, address: String) {
        if let Some(known) = self.entries.write().get_mut(&node) {
            known.found = Some(address);
        }
    }

    /// Returns the last known IP addresses of `node`, if `address` is its current address.
    pub(crate) fn last_known(&self, node: NodeId, address: &str) -> LastKnown {
        let entries = self.entries.read();
        let known = entries.get(&node).filter(|known| known.current == address);
        known.map_or_else(LastKnown::default, |known| known.last_known.clone())
    }

    /// Changes the last known IP addresses of `node`, if `address` is its current address.
    pub(crate) fn update(&self, node: NodeId, address: &str, change: impl FnOnce(&mut LastKnown)) {
        let mut entries = self.entries.write();
        if let Some(known) = entries
            .get_mut(&node)
            .filter(|known| known.current == address)
        {
            change(&mut known.last_known);
        }
    }

    /// Records that `node`, which advertises `address`, has authenticated from `source`.
    pub(crate) fn record_source(&self, node: NodeId, address: &str, source: IpAddr) {
        let is_name = address.parse::<SocketAddr>().is_err();
        let port = address
            .rsplit_once(':')
            .and_then(|(_, port)| port.parse().ok());
        if let Some(port) = port.filter(|_| is_name) {
            let source = SocketAddr::new(source.to_canonical(), port).to_string();
            self.update(node, address, |known| known.source = Some(source));
        }
    }

    /// Removes all addresses of `node`. Does nothing if the node is unknown.
    pub fn remove(&self, node: NodeId) {
        self.entries.write().remove(&node);
    }

    /// Returns the address of `node`, if it is known.
    pub fn get(&self, node: NodeId) -> Option<String> {
        let entries = self.entries.read();
        entries.get(&node).map(|known| known.current.clone())
    }

    /// Returns every known address of `node`, most likely first.
    pub(crate) fn all(&self, node: NodeId) -> Vec<String> {
        let Some(known) = self.entries.read().get(&node).cloned() else {
            return Vec::new();
        };
        let mut all = vec![known.current];
        for other in [known.configured, known.found].into_iter().flatten() {
            if !all.contains(&other) {
                all.push(other);
            }
        }
        all
    }

    /// Returns all nodes with an address.
    pub fn nodes(&self) -> Vec<NodeId> {
        self.entries.read().keys().copied().collect()
    }
}
