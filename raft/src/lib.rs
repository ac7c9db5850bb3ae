//! One node of the cluster: consensus, cluster time, client operations and peer connections.
//!
//! Absent by design: HTTP and JSON.

#![cfg_attr(
    not(test),
    deny(clippy::disallowed_methods, clippy::allow_attributes_without_reason)
)]

pub mod api;
pub mod log_throttle;
pub mod node;
pub mod peer;
