//! Invariants that must hold throughout a run. The checker verifies the history afterwards.

mod applied;
mod leaders;
pub mod short_joint;
pub mod stable_leader;
mod terms;

use evermind_raft::api::ClusterStatus;

use crate::net::HostId;

/// The cluster status that each running node reports at one moment.
pub struct ClusterView {
    /// Real time since the simulation began, in microseconds.
    pub now_us: u64,
    /// For each node: its machine, its process number and its status.
    pub nodes: Vec<(HostId, u64, ClusterStatus)>,
    /// Time since the last fault ended, in microseconds; `None` while a fault is active.
    pub healed_us: Option<u64>,
}

/// A condition that holds at every moment of a run.
pub trait Invariant {
    /// The invariant's name in reports.
    fn name(&self) -> &'static str;
    /// Checks the current view against the earlier ones.
    ///
    /// # Errors
    /// A description of the violation.
    fn check(&mut self, view: &ClusterView) -> Result<(), String>;
}

/// Creates all invariants in their initial state.
pub fn all() -> Vec<Box<dyn Invariant>> {
    vec![
        Box::new(applied::AppliedForward::default()),
        Box::new(leaders::OneLeader::default()),
        Box::new(terms::TermsBounded::default()),
    ]
}
