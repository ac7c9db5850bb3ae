//! The connections of clients that use locks, counted to find out whether a node is crowded.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use evermind_lock::command::LicenceId;

/// The connections that have sent a lock request, by their [`super::Connection::order`].
#[derive(Default)]
pub(super) struct LockClients {
    all: HashMap<u64, Client>,
    /// The number of connections of each licence that has any.
    by_licence: HashMap<LicenceId, usize>,
    /// The number of connections that may hold a lock.
    holders: usize,
}

struct Client {
    licence: LicenceId,
    /// False during its first lock request, which may be a long wait.
    may_hold: bool,
}

impl LockClients {
    /// Returns `true` if a node with `slots` connections should turn a new client of `licence` away.
    ///
    /// If one of three nodes fails, each other node gets half as many holders again. So a holder
    /// counts as one and a half connections. A licence with fewer connections than the average is
    /// never turned away, so every tenant gets at least that share.
    pub(super) fn is_crowded_for(&self, licence: LicenceId, slots: usize) -> bool {
        let own = self.by_licence.get(&licence);
        self.all.len() + self.holders / 2 >= slots
            && own.is_some_and(|own| own * self.by_licence.len() >= self.all.len())
    }

    pub(super) fn insert(&mut self, connection: u64, licence: LicenceId) {
        let client = Client {
            licence,
            may_hold: false,
        };
        self.all.insert(connection, client);
        *self.by_licence.entry(licence).or_default() += 1;
    }

    pub(super) fn end_first_request(&mut self, connection: u64) {
        if let Some(client) = self.all.get_mut(&connection) {
            client.may_hold = true;
            self.holders += 1;
        }
    }

    pub(super) fn remove(&mut self, connection: u64) {
        let Some(client) = self.all.remove(&connection) else {
            return;
        };
        self.holders -= usize::from(client.may_hold);
        if let Entry::Occupied(mut own) = self.by_licence.entry(client.licence) {
            *own.get_mut() -= 1;
            if *own.get() == 0 {
                own.remove();
            }
        }
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty() && self.by_licence.is_empty() && self.holders == 0
    }
}
