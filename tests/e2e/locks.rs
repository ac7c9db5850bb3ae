//! Lock semantics on a real cluster: queues, sessions, shared locks and disconnects.

mod at_the_leader;
mod concurrent_order;
mod deadlocks;
#[cfg(target_os = "linux")]
mod disconnected_clients;
mod long_locks;
mod long_waits;
mod oversight;
mod pools;
mod reattachment;
mod sessions;
mod shared_client;
mod sharing;
mod tenants;
mod waiting;
