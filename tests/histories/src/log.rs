//! The entries generated so far, with the clocks and counters of their senders.

use std::collections::BTreeMap;

use evermind_lock::command::{Acquire, Action, Command, NodeId, OpId, Operation, Stamp};
use evermind_lock::table::EntryContext;

pub(crate) const DAY_MS: u64 = 86_400_000;
/// The date at which every history starts, in ms since 1970.
pub(crate) const START_MS: u64 = 1_700_000_000_000;
/// The most operations that a node leaves unanswered.
pub(crate) const OPEN_MAX: u64 = 40;
const TERM: u64 = 3;
/// Cluster time counts real milliseconds from 0, so it never comes near the end of its range. The
/// table relies on this when it adds a lease.
const CLUSTER_MS_MAX: u64 = 1 << 62;

/// A log entry, as the arguments of `LockTable::apply`.
pub type Entry = (EntryContext, Command);

#[derive(Debug)]
pub(crate) struct Log {
    pub(crate) entries: Vec<Entry>,
    pub(crate) acquires: Vec<(OpId, Acquire)>,
    /// The additions of freezes and the admissions.
    pub(crate) freeze_requests: Vec<Action>,
    /// The leader's clocks.
    pub(crate) now: Stamp,
    /// The highest sequence number of each client that numbers its operations.
    pub(crate) clients: BTreeMap<u64, u64>,
    nodes: BTreeMap<NodeId, OpId>,
}

impl Log {
    pub(crate) fn new() -> Self {
        Self {
            entries: Vec::new(),
            acquires: Vec::new(),
            freeze_requests: Vec::new(),
            now: Stamp {
                cluster_ms: 0,
                term: TERM,
                wall_ms: START_MS,
            },
            clients: BTreeMap::new(),
            nodes: BTreeMap::new(),
        }
    }

    pub(crate) fn advance(&mut self, cluster_ms: u64, wall_ms: u64) {
        let cluster_ms = self.now.cluster_ms.saturating_add(cluster_ms);
        self.now.cluster_ms = cluster_ms.min(CLUSTER_MS_MAX);
        self.now.wall_ms = self.now.wall_ms.saturating_add(wall_ms);
    }

    /// Returns the id of a node's newest operation.
    pub(crate) fn newest(&mut self, node: NodeId) -> &mut OpId {
        self.nodes.entry(node).or_insert(OpId {
            node,
            incarnation: 1,
            sequence: 0,
        })
    }

    pub(crate) fn restart(&mut self, node: NodeId) {
        let id = self.newest(node);
        id.incarnation += 1;
        id.sequence = 0;
    }

    /// Returns a node's next operation. All earlier ones are answered, except the last `open`.
    pub(crate) fn next_operation(&mut self, node: NodeId, open: u64) -> Operation {
        let id = self.newest(node);
        id.sequence += 1;
        Operation {
            id: *id,
            answered_below: id.sequence.saturating_sub(open),
        }
    }

    pub(crate) fn append(&mut self, stamp: Option<Stamp>, command: Command) {
        if let (Some(operation), Some(acquire)) = (command.operation, command.action.as_acquire()) {
            self.acquires.push((operation.id, acquire.clone()));
        }
        let at = EntryContext {
            log_index: self.entries.len() as u64 + 1,
            term: TERM,
            stamp,
        };
        self.entries.push((at, command));
    }

    /// Appends a new operation of a node, at the current time.
    pub(crate) fn propose(&mut self, node: NodeId, action: Action) {
        let operation = Some(self.next_operation(node, OPEN_MAX));
        self.append(Some(self.now), Command { operation, action });
    }
}
