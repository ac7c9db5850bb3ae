//! End-to-end tests against real `evermind serve` processes.
//!
//! Each test has its own cluster and waits for conditions with a deadline. A test that fails prints
//! the end of each node's log, keeps the data and logs, and prints the command that runs it again.
//! `.config/nextest.toml` limits how many clusters run at once.

#![allow(
    clippy::unwrap_used,
    reason = "a test reports an unexpected error by panicking"
)]

use evermind_harness as harness;

mod accounts;
mod audit;
mod authentication;
mod backup;
mod bad_http;
mod bad_json;
mod bench_command;
mod contract;
mod crash;
mod damaged_snapshot;
mod dev;
#[cfg(target_os = "linux")]
mod disconnected_clients;
mod doctor;
mod events;
mod failover;
mod fifo_order;
mod followers;
mod frozen_nodes;
mod hostile_streams;
mod hostile_text;
mod idempotency;
mod idle;
mod isolated_nodes;
mod keys_command;
mod lock_command;
mod lock_run;
mod masses;
mod members;
mod metering;
mod metrics;
mod older_copies;
mod one_address;
mod one_way_partition;
mod optimize;
#[cfg(target_os = "linux")]
mod other_user;
mod oversight;
mod reattachment;
mod regions;
mod rolling_restart;
mod scripted_node;
mod secrets_in_logs;
mod sessions;
mod sharing;
mod single_node;
mod soak;
mod startup_errors;
mod terminal;
mod tls;
#[cfg(target_os = "linux")]
mod top;
mod waiting;
