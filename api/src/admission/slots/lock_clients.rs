//! The connections of clients that use locks, counted to find out whether a node is crowded.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use evermind_lock::command::LicenceId;

/// One connection that has sent a lock request.
#[derive(Clone, Copy)]
pub(super) struct LockClient {
    licence: LicenceId,
    pub(super) role: Role,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// Its first lock request is in progress, and may be a long wait.
    Joining,
    /// Like `Joining`, but the node is crowded.
    Surplus,
    /// It may hold a lock.
    Holder,
}

/// Counts the [`LockClient`]s of a node.
#[derive(Default)]
pub(super) struct LockClients {
    count: usize,
    /// The number of connections of each licence that has any.
    by_licence: HashMap<LicenceId, usize>,
    holders: usize,
}

impl LockClients {
    /// Returns the number of connections to reserve. If one of three nodes fails, each other node
    /// gets half as many holders again, so a holder counts as one and a half connections.
    pub(super) fn reserved(&self) -> usize {
        self.count + self.holders / 2
    }

    /// Counts a new client of `licence`, on a node with `slots` connections.
    ///
    /// A licence with fewer connections than the average is never turned away, so every tenant gets
    /// at least that share.
    pub(super) fn join(&mut self, licence: LicenceId, slots: usize) -> LockClient {
        let own = self.by_licence.get(&licence);
        let has_its_share = own.is_some_and(|own| own * self.by_licence.len() >= self.count);
        let role = if has_its_share && self.reserved() >= slots {
            Role::Surplus
        } else {
            Role::Joining
        };
        self.count += 1;
        *self.by_licence.entry(licence).or_default() += 1;
        LockClient { licence, role }
    }

    pub(super) fn end_first_request(&mut self, client: &mut LockClient) {
        client.role = Role::Holder;
        self.holders += 1;
    }

    pub(super) fn remove(&mut self, client: LockClient) {
        self.count -= 1;
        self.holders -= usize::from(client.role == Role::Holder);
        if let Entry::Occupied(mut own) = self.by_licence.entry(client.licence) {
            *own.get_mut() -= 1;
            if *own.get() == 0 {
                own.remove();
            }
        }
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.count == 0 && self.by_licence.is_empty() && self.holders == 0
    }
}
