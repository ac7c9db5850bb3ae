//! Where the members are, and which of them this node has met.

use std::collections::BTreeMap;

use evermind_lock::command::{MemberReport, NodeId};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::preferences::Preferences;
use crate::peer::{AddressBook, Contact};

/// The one place from which the addresses of peers are taken: the transport dials by the same
/// [`AddressBook`]. It is filled from the node's configuration, and by what the members say.
pub(crate) struct PeerDirectory {
    addresses: AddressBook,
    /// The last handshake with each peer.
    contacts: Mutex<BTreeMap<NodeId, Contact>>,
    /// How much each peer is to lead, by its own word.
    pub(crate) preferences: watch::Sender<Preferences>,
}

impl PeerDirectory {
    pub(crate) fn new(addresses: AddressBook) -> Self {
        Self {
            addresses,
            contacts: Mutex::default(),
            preferences: watch::Sender::default(),
        }
    }

    /// The address at which this node dials a peer.
    pub(crate) fn address(&self, node: NodeId) -> Option<String> {
        self.addresses.get(node)
    }

    /// Records the address of a peer.
    pub(crate) fn introduce(&self, contact: &Contact) {
        if !contact.info.peer.is_empty() {
            self.addresses.set(contact.node, contact.info.peer.clone());
        }
    }

    /// Records a completed handshake.
    pub(crate) fn record(&self, contact: &Contact) {
        self.introduce(contact);
        let before = self.contacts.lock().insert(contact.node, contact.clone());
        if before.is_some_and(|before| before.history.incarnation < contact.history.incarnation) {
            // It says its preference again, unless it now runs a version that has none.
            self.unprefer(contact.node);
        }
    }

    /// Records how much a peer is to lead.
    pub(crate) fn prefer(&self, node: NodeId, preference: u8) {
        self.preferences
            .send_if_modified(|known| known.set(node, preference));
    }

    fn unprefer(&self, node: NodeId) {
        self.preferences
            .send_if_modified(|known| known.forget(node));
    }

    /// Forgets a node that was removed.
    pub(crate) fn forget(&self, node: NodeId) {
        self.contacts.lock().remove(&node);
        self.unprefer(node);
    }

    /// The number of peers that it has met.
    pub(crate) fn contacts(&self) -> usize {
        self.contacts.lock().len()
    }

    /// The incarnation of a peer at the last handshake.
    pub(crate) fn incarnation(&self, node: NodeId) -> Option<u64> {
        self.contacts
            .lock()
            .get(&node)
            .map(|contact| contact.history.incarnation)
    }

    /// A peer whose program does not know a level, and the highest that it knows. The replicated state learns of
    /// another program only after a while.
    pub(crate) fn older_than(&self, level: u8) -> Option<(NodeId, u8)> {
        let contacts = self.contacts.lock();
        let mut levels = contacts.values().map(|peer| (peer.node, peer.info.level));
        levels.find(|(_, known)| *known < level)
    }

    /// The peers as they described themselves, for the replicated state.
    pub(crate) fn reports(&self) -> Vec<MemberReport> {
        let contacts = self.contacts.lock();
        let report = |contact: &Contact| MemberReport {
            node: contact.node,
            disk: contact.history.disk,
            info: contact.info.clone(),
        };
        contacts.values().map(report).collect()
    }
}
