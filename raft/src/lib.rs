//! One node of the cluster: consensus, cluster time, client operations and peer connections.
//!
//! Absent by design: HTTP and JSON.

#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

pub mod api;
pub mod log_throttle;
pub mod node;
pub mod peer;
