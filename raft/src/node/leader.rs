//! Leadership: elections, tracking the leader, transfers, and the tasks that only a leader runs.

pub(super) mod elections;
pub(super) mod heartbeats;
mod in_progress;
pub(super) mod leader_tasks;
pub(super) mod leader_watch;
pub(super) mod reachability;
pub(super) mod rewind;
pub(super) mod step_down;
pub(super) mod transfer;
