//! Marks all waiting requests of an unresponsive node as disconnected.

use crate::ids::NodeId;
use crate::transition::Transition;

/// Marks all waiting requests of a node as disconnected. Takes constant time, because the lock
/// queues are updated later.
pub(super) fn run(t: &mut Transition<'_>, node: NodeId, incarnation: u64) {
    let state = &mut *t.state;
    let Some(record) = state.node_records.get(node) else {
        return;
    };
    // Requests of an earlier incarnation were detached when the next began.
    let is_newest = incarnation >= record.incarnation();
    if is_newest && state.attachments.nodes().any(|(other, _)| other == node) {
        // Each request has the generation in which it was attached. A higher generation of the node
        // makes all of them stale at once.
        let generation = state.node_records.detach(node, state.now_ms);
        state.attachments.detach_below(node, generation);
    }
}
