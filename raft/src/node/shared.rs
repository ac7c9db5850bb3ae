//! The data that several tasks of a node share. Nothing here runs a task or calls consensus.

pub(super) mod counters;
pub(super) mod deadline_waker;
pub(super) mod leader_hint;
pub(super) mod leader_liveness;
pub(super) mod peer_directory;
pub(super) mod preferences;
pub(super) mod shutdown;
mod sync;
