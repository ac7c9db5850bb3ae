//! Deduplication by operation id: stores the outcomes of each node's open operations.

use std::collections::{BTreeMap, BTreeSet};

use evermind_lock::command::{OpId, Operation};
use evermind_lock::outcome::{Decision, Limit, Outcome, Refusal};

use crate::spec::limits::{MEMBERS_MAX, NODE_STEP_MAX, OPEN_OPERATIONS_MAX};
use crate::spec::{Model, no};

/// The state of a node's latest incarnation.
#[derive(Debug)]
pub(in crate::spec) struct NodeState {
    pub(in crate::spec) incarnation: u64,
    pub(in crate::spec) answered_below: u64,
    pub(in crate::spec) outcomes: BTreeMap<u64, Decision>,
    /// Number of times that all the node's waiting requests were detached, and the last such time.
    pub(in crate::spec) detachments: u64,
    pub(in crate::spec) detached_ms: u64,
    /// Requests that were detached with their node, and whose waiters do not show it yet: generation,
    /// incarnation and sequence.
    pub(in crate::spec) unprocessed: BTreeSet<(u64, u64, u64)>,
}

impl NodeState {
    fn new(incarnation: u64) -> Self {
        Self {
            incarnation,
            answered_below: 1,
            outcomes: BTreeMap::new(),
            detachments: 0,
            detached_ms: 0,
            unprocessed: BTreeSet::new(),
        }
    }
}

impl Model {
    /// The decision for an operation that may not take effect (again); `None` if it may.
    pub(in crate::spec) fn admit(&mut self, operation: Operation) -> Option<Decision> {
        let log_index = self.log_index;
        let decided = |outcome| Some(Decision { log_index, outcome });
        let OpId {
            node,
            incarnation,
            sequence,
        } = operation.id;
        if self.is_spent(node) {
            return decided(Outcome::Stale);
        }
        // Counters advance by a bounded step: a larger one is forged.
        let (known, answered) = match self.nodes.get(&node) {
            Some(known) if known.incarnation == incarnation => (incarnation, known.answered_below),
            Some(known) => (known.incarnation, 0),
            None => (0, 0),
        };
        if incarnation > known.saturating_add(NODE_STEP_MAX)
            || operation.answered_below > answered.saturating_add(NODE_STEP_MAX)
            || operation.answered_below > sequence
        {
            return decided(Outcome::Stale);
        }
        match self.nodes.get(&node).map(|known| known.incarnation) {
            Some(newest) if incarnation < newest => return decided(Outcome::Stale),
            Some(newest) if incarnation == newest => {}
            None if self.nodes.len() >= MEMBERS_MAX => {
                return decided(no(Refusal::LimitReached(Limit::Members)));
            }
            Some(_) => {
                // A node that restarted has lost the connections of its clients.
                self.detach_all(node);
                let known = self.nodes.get_mut(&node)?;
                known.incarnation = incarnation;
                known.answered_below = 1;
                known.outcomes.clear();
            }
            None => drop(self.nodes.insert(node, NodeState::new(incarnation))),
        }
        let known = self.nodes.get_mut(&node)?;
        if operation.answered_below > known.answered_below {
            known.answered_below = operation.answered_below;
            known.outcomes = known.outcomes.split_off(&known.answered_below);
        }
        if sequence < known.answered_below {
            return decided(Outcome::Stale);
        }
        if let Some(known) = known.outcomes.get(&sequence) {
            self.repeated = true;
            return Some(known.clone());
        }
        if sequence - known.answered_below >= OPEN_OPERATIONS_MAX {
            return decided(no(Refusal::LimitReached(Limit::OpenOperations)));
        }
        None
    }

    pub(in crate::spec) fn remember_operation(&mut self, id: OpId, decision: Decision) {
        if let Some(known) = self.nodes.get_mut(&id.node) {
            known.outcomes.insert(id.sequence, decision);
        }
    }

    /// An acquire whose client has disconnected takes no effect if it arrives late.
    pub(in crate::spec) fn tombstone_operation(&mut self, id: OpId) {
        let log_index = self.log_index;
        let known = self.nodes.get_mut(&id.node);
        if let Some(known) = known.filter(|known| known.incarnation == id.incarnation)
            && id.sequence >= known.answered_below
            && id.sequence - known.answered_below < OPEN_OPERATIONS_MAX
        {
            let outcome = Outcome::Stale;
            let late = Decision { log_index, outcome };
            known.outcomes.entry(id.sequence).or_insert(late);
        }
    }
}
