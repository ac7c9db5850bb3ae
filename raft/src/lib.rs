//! One node of the cluster: consensus, cluster time, client operations and peer connections.
//!
//! Absent by design: HTTP and JSON.

pub mod api;
pub mod log_throttle;
pub mod node;
pub mod peer;
