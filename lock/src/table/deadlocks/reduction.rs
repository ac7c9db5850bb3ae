//! Graph reduction (Holt, "Some deadlock properties of computer systems", 1972), with weights.
//!
//! A cycle alone is not a deadlock: a semaphore's other holders may free enough permits.

use std::collections::{BTreeMap, VecDeque};

/// Maximum rounds that separate deadlocks from the cycles that only depend on them. A cycle that is
/// left after the last round is stuck all the same.
const ROUNDS_MAX: usize = 8;

/// A node is stuck if the weights of its stuck successors add up to its threshold.
pub(super) struct Node {
    pub(super) threshold: u64,
    pub(super) weight: u64,
    pub(super) successors: Vec<usize>,
    pub(super) predecessors: Vec<usize>,
}

/// The group of each node; `None` for a node that was removed. Only edges within a group count.
type Groups = Vec<Option<usize>>;

/// The result of a reduction.
pub(super) struct Reduced {
    /// The nodes that can never proceed, as one group.
    pub(super) stuck: Groups,
    /// The strongly connected groups that stay stuck even if all other nodes proceed.
    pub(super) deadlocks: Groups,
}

pub(super) fn reduce(nodes: &[Node]) -> Reduced {
    let mut stuck = vec![Some(0); nodes.len()];
    remove_unblocked(nodes, &mut stuck);
    let mut deadlocks = components(nodes, &stuck);
    for _ in 0..ROUNDS_MAX {
        if !remove_unblocked(nodes, &mut deadlocks) {
            break;
        }
        deadlocks = components(nodes, &deadlocks);
    }
    Reduced { stuck, deadlocks }
}

/// Removes the nodes that their own group does not block. Returns `true` if there were any.
fn remove_unblocked(nodes: &[Node], groups: &mut Groups) -> bool {
    let blocking = |at: usize| -> u64 {
        let successors = nodes[at].successors.iter();
        let inside = successors.filter(|next| groups[**next] == groups[at]);
        inside.map(|next| nodes[*next].weight).sum()
    };
    let mut weights: Vec<_> = (0..nodes.len()).map(blocking).collect();
    let is_free = |at: &usize| groups[*at].is_some() && weights[*at] < nodes[*at].threshold;
    let mut free: Vec<_> = (0..nodes.len()).filter(is_free).collect();
    let has_removed = !free.is_empty();
    while let Some(at) = free.pop() {
        let Some(group) = groups[at].take() else {
            continue;
        };
        for &before in &nodes[at].predecessors {
            if groups[before] == Some(group) {
                weights[before] -= nodes[at].weight;
                if weights[before] < nodes[before].threshold {
                    free.push(before);
                }
            }
        }
    }
    has_removed
}

/// Splits each group into its strongly connected components (Kosaraju's algorithm).
fn components(nodes: &[Node], groups: &Groups) -> Groups {
    // 1. Order the nodes by the end of their depth-first visit.
    let mut is_seen: Vec<_> = groups.iter().map(Option::is_none).collect();
    let (mut order, mut path) = (Vec::new(), Vec::new());
    for root in 0..nodes.len() {
        if !std::mem::replace(&mut is_seen[root], true) {
            path.push((root, nodes[root].successors.iter()));
        }
        while let Some((at, successors)) = path.last_mut() {
            let at = *at;
            if let Some(&next) = successors.find(|n| !is_seen[**n] && groups[**n] == groups[at]) {
                is_seen[next] = true;
                path.push((next, nodes[next].successors.iter()));
            } else {
                order.push(at);
                path.pop();
            }
        }
    }
    // 2. In reverse order, each node collects the remaining nodes that lead to it.
    let (mut components, mut open) = (vec![None; nodes.len()], Vec::new());
    for &root in order.iter().rev() {
        open.push(root);
        while let Some(at) = open.pop() {
            if components[at].is_none() && groups[at] == groups[root] {
                components[at] = Some(root);
                open.extend(&nodes[at].predecessors);
            }
        }
    }
    components
}

/// Returns a shortest path of at least one edge from `start` to a goal, within the group of
/// `start`. The path includes both ends.
pub(super) fn path(
    nodes: &[Node],
    groups: &Groups,
    start: usize,
    is_goal: impl Fn(usize) -> bool,
) -> Option<Vec<usize>> {
    let group = groups[start]?;
    let (mut parents, mut open) = (BTreeMap::new(), VecDeque::from([start]));
    while let Some(at) = open.pop_front() {
        let successors = nodes[at].successors.iter();
        for &next in successors.filter(|next| groups[**next] == Some(group)) {
            if is_goal(next) {
                let back = std::iter::successors(Some(at), |at| parents.get(at).copied());
                let mut path: Vec<_> = std::iter::once(next).chain(back).collect();
                path.reverse();
                return Some(path);
            }
            if next != start && !parents.contains_key(&next) {
                parents.insert(next, at);
                open.push_back(next);
            }
        }
    }
    None
}
