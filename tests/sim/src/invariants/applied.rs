//! Applied entries are never taken back.

use std::collections::BTreeMap;

use super::{ClusterView, Invariant};
use crate::net::HostId;

/// The applied index of a process never decreases. Some time after the last fault, every node has
/// applied what any node had applied.
#[derive(Default)]
pub(super) struct AppliedForward {
    processes: BTreeMap<HostId, (u64, u64)>,
    highest: u64,
    /// The time of the last sample of `highest`, and the last two samples.
    noted_us: u64,
    noted: [u64; 2],
}

/// Without faults, an entry is applied on all nodes within this time.
const LAG_MAX_US: u64 = 2_000_000;

/// After the last fault, all nodes have caught up within this time.
const CAUGHT_UP_AFTER_US: u64 = 20_000_000;

impl Invariant for AppliedForward {
    fn name(&self) -> &'static str {
        "applied entries stay"
    }

    fn check(&mut self, view: &ClusterView) -> Result<(), String> {
        if view.now_us >= self.noted_us + LAG_MAX_US {
            self.noted_us = view.now_us;
            self.noted = [self.highest, self.noted[0]];
        }
        for (id, process, status) in &view.nodes {
            let applied = status.applied_index;
            let (last_process, last) = self.processes.entry(*id).or_default();
            if last_process == process && applied < *last {
                return Err(format!(
                    "the applied index of node {id} went back from {last} to {applied}"
                ));
            }
            (*last_process, *last) = (*process, applied);
            self.highest = self.highest.max(applied);
            let caught_up = view.healed_us.is_some_and(|us| us > CAUGHT_UP_AFTER_US);
            if caught_up && applied < self.noted[1] {
                return Err(format!(
                    "node {id} is still at entry {applied} long after the last fault, but {} had \
                     been applied",
                    self.noted[1]
                ));
            }
        }
        Ok(())
    }
}
