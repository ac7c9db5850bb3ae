//! A term has at most one leader.

use std::collections::BTreeMap;

use evermind_raft::api::Role;

use super::{ClusterView, Invariant};
use crate::net::HostId;

#[derive(Default)]
pub(super) struct OneLeader {
    terms: BTreeMap<u64, HostId>,
}

impl Invariant for OneLeader {
    fn name(&self) -> &'static str {
        "one leader a term"
    }

    fn check(&mut self, view: &ClusterView) -> Result<(), String> {
        for (id, _, status) in &view.nodes {
            // A newly elected node counts as leader once its term's first entry is committed.
            if status.role != Role::Leader || status.leader != Some(status.id) {
                continue;
            }
            let first = *self.terms.entry(status.term).or_insert(*id);
            if first != *id {
                return Err(format!(
                    "nodes {first} and {id} both led in term {}",
                    status.term
                ));
            }
        }
        Ok(())
    }
}
