//! The harness of the end-to-end tests: processes and clusters, a low-level HTTP client, clients
//! that follow the contract, and recorded histories that are checked.

#![allow(
    clippy::unwrap_used,
    reason = "a test reports an unexpected error by panicking"
)]
#![allow(missing_docs, reason = "most names say enough for a test")]

pub mod caller;
pub mod client;
pub mod cluster;
pub mod command;
pub mod data_files;
pub mod dev;
#[cfg(target_os = "linux")]
pub mod gone;
pub mod history;
pub mod holders;
pub mod http;
pub mod jwt;
pub mod licence;
pub mod load;
pub mod lock_command;
#[cfg(target_os = "linux")]
pub mod machine_faults;
mod measured;
pub mod ports;
pub mod process;
pub mod redis;
pub mod relay;
pub mod restore;
#[cfg(target_os = "linux")]
pub mod screen;
pub mod scripted_node;
pub mod terminal;
pub mod tls;
pub mod until;
pub mod waiter;
pub mod worker_threads;

pub use caller::Caller;
pub use cluster::TestCluster;
pub use measured::measured;
pub use until::until;
