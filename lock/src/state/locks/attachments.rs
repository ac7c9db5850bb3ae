//! An index from requests to their waiters, derived from the queues.

use std::collections::btree_map::Range;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::lock::LockMap;
use super::waiter::WaitingRequest;
use crate::collections::AdaptiveMap;
use crate::ids::{KeyId, NodeId, OpId};
use crate::names::Resource;
use crate::state::dedup::node_records::NodeRecord;

/// Identifies a queue entry: the lock, and the entry's queue sequence number (ticket).
pub(crate) type Wait = (Resource, u64);

/// The queue entries of the requests that one node added between two of its failures or restarts.
/// The map key identifies a request by the node's start count and the request's sequence number.
type Generation = BTreeMap<(u64, u64), Wait>;

/// An index from HTTP requests to their queue entries. A request is attached to its entry while its
/// node can still deliver the grant, and detached once that node is considered dead.
///
/// Incrementing the failure count (`generation`) in a
/// [`crate::state::dedup::node_records::NodeRecord`] detaches all of that node's requests at once.
/// Their waiters are updated lazily.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Attachments {
    attached: BTreeMap<(NodeId, u64), Generation>,
    /// The `(node id, generation)` pairs whose requests count as disconnected, but are still listed
    /// as connected in their queue entries. A node's generation counts its failures and restarts.
    stale: BTreeSet<(NodeId, u64)>,
    /// Requests whose node was considered dead, and that may still return to their queue entries.
    detached: BTreeMap<OpId, Wait>,
    /// All waiting requests, connected or not, by their API key. Nested, so that the cost of finding
    /// the keys that have requests does not depend on the number of requests. No inner map is empty.
    by_key: AdaptiveMap<KeyId, BTreeMap<OpId, Wait>>,
}

impl Attachments {
    /// Rebuilds the index from the wait queues and the nodes' deduplication records.
    pub(crate) fn of(locks: &LockMap, node_records: &BTreeMap<NodeId, Arc<NodeRecord>>) -> Self {
        let mut attachments = Self::default();
        for (ref resource, lock) in locks.filter(|lock| !lock.queue.is_empty()) {
            let leading = lock.queue.iter().filter(|waiter| waiter.leads(resource));
            for waiter in leading {
                let wait = (resource.clone(), waiter.ticket);
                for request in &waiter.attached {
                    attachments.attach(request, wait.clone());
                }
                for request in &waiter.detached {
                    attachments.add_to_key(request, wait.clone());
                    attachments.detached.insert(request.operation, wait.clone());
                }
            }
        }
        for (node, record) in node_records {
            attachments.detach_below(*node, record.generation());
        }
        attachments
    }

    pub(crate) fn attach(&mut self, request: &WaitingRequest, wait: Wait) {
        let operation = request.operation;
        self.add_to_key(request, wait.clone());
        self.detached.remove(&operation);
        let generation = (operation.node, request.generation);
        let generation = self.attached.entry(generation).or_default();
        generation.insert((operation.incarnation, operation.sequence), wait);
    }

    fn add_to_key(&mut self, request: &WaitingRequest, wait: Wait) {
        self.by_key.alter(&request.caller, |_, requests| {
            requests.insert(request.operation, wait);
            ((), true)
        });
    }

    /// Marks a request as disconnected, but allows it to reconnect. Returns its queue entry.
    pub(crate) fn detach(&mut self, operation: OpId) -> Option<Wait> {
        let wait = self.remove_attached(operation)?;
        self.detached.insert(operation, wait.clone());
        Some(wait)
    }

    pub(crate) fn remove(&mut self, caller: KeyId, operation: OpId) {
        self.by_key.alter(&caller, |_, requests| {
            requests.remove(&operation);
            ((), !requests.is_empty())
        });
        if self.detached.remove(&operation).is_none() {
            self.remove_attached(operation);
        }
    }

    fn remove_attached(&mut self, operation: OpId) -> Option<Wait> {
        // Newest first: nearly every request is in the newest generation.
        let at = (operation.incarnation, operation.sequence);
        let mut generations = self.generations(operation.node).rev();
        let (key, _) = generations.find(|(_, generation)| generation.contains_key(&at))?;
        let key = *key;
        let generation = self.attached.get_mut(&key)?;
        let wait = generation.remove(&at);
        if generation.is_empty() {
            self.attached.remove(&key);
            self.stale.remove(&key);
        }
        wait
    }

    /// Returns the queue entry whose result this open HTTP request is waiting for.
    pub(crate) fn get(&self, operation: OpId) -> Option<&Wait> {
        let at = (operation.incarnation, operation.sequence);
        let generations = self.generations(operation.node);
        generations
            .rev()
            .find_map(|(_, generation)| generation.get(&at))
    }

    /// Returns the queue entry of a request that was disconnected because its node was considered
    /// dead; `None` if the request can no longer reconnect.
    pub(crate) fn detached(&self, operation: OpId) -> Option<&Wait> {
        self.detached.get(&operation)
    }

    /// Marks a node's waiting requests as disconnected if they were added before its count of
    /// failures and restarts reached `generation`.
    pub(crate) fn detach_below(&mut self, node: NodeId, generation: u64) {
        let stale = self.attached.range((node, 0)..(node, generation));
        self.stale.extend(stale.map(|(key, _)| *key));
    }

    pub(crate) fn has_stale(&self) -> bool {
        !self.stale.is_empty()
    }

    /// Returns the first queue entry that still lists a request as connected although its node has
    /// since been considered dead or restarted.
    pub(crate) fn first_stale(&self) -> Option<&Wait> {
        let generation = self.attached.get(self.stale.first()?)?;
        generation.values().next()
    }

    /// Returns the first queue entry that has a request made with this API key.
    pub(crate) fn first_of_key(&self, key: KeyId) -> Option<&Wait> {
        let (_, wait) = self.by_key.get(&key)?.first_key_value()?;
        Some(wait)
    }

    /// Calls `visit` with each API key that has a waiting request, in ascending order.
    pub(crate) fn for_each_key(&self, mut visit: impl FnMut(KeyId)) {
        self.by_key.for_each_list(&mut |list| {
            for (key, _) in list {
                visit(*key);
            }
        });
    }

    /// Returns `true` if a queue entry lists a request of this node as connected.
    pub(crate) fn has_attached_of(&self, node: NodeId) -> bool {
        self.generations(node).next().is_some()
    }

    /// Returns each node that has connected waiting requests, with its latest known start count.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = (NodeId, u64)> {
        let attached = self.attached.iter();
        let live = attached.filter(|(key, _)| !self.stale.contains(key));
        live.filter_map(|((node, _), generation)| {
            let ((incarnation, _), _) = generation.last_key_value()?;
            Some((*node, *incarnation))
        })
    }

    fn generations(&self, node: NodeId) -> Range<'_, (NodeId, u64), Generation> {
        self.attached.range((node, 0)..=(node, u64::MAX))
    }
}
