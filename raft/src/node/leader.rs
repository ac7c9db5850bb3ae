//! Leadership: elections, tracking the leader, transfers, and the tasks that only a leader runs.

pub(super) mod deadline_waker;
pub(super) mod elections;
mod in_progress;
pub(super) mod leader_hint;
pub(super) mod leader_liveness;
pub(super) mod leader_tasks;
pub(super) mod leadership;
pub(super) mod reachability;
mod sync;
pub(super) mod transfer;
