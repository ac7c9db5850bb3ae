//! Conditions that hold at every moment of a run, one in each file. The checker judges the history afterwards.

mod applied;
mod leaders;
pub mod short_joint;
pub mod stable_leader;
mod terms;

use evermind_raft::api::ClusterStatus;

use crate::net::HostId;

/// What the running nodes say of the cluster at one moment.
pub struct ClusterView {
    /// Real time since the simulation began.
    pub now_us: u64,
    /// Node, its process's number, and what it says of the cluster.
    pub nodes: Vec<(HostId, u64, ClusterStatus)>,
    /// For how long all faults have been over; `None` while there are any.
    pub healed_us: Option<u64>,
}

/// A condition that holds at every moment of a run.
pub trait Invariant {
    /// Its name in reports.
    fn name(&self) -> &'static str;
    /// Checks the present view against the earlier ones.
    ///
    /// # Errors
    /// The observation that breaks it.
    fn check(&mut self, view: &ClusterView) -> Result<(), String>;
}

/// Every invariant, as at the start of a run.
pub fn all() -> Vec<Box<dyn Invariant>> {
    vec![
        Box::new(applied::AppliedForward::default()),
        Box::new(leaders::OneLeader::default()),
        Box::new(terms::TermsBounded::default()),
    ]
}
