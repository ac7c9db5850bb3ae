//! Resource usage and latency, from an idle cluster to a hostile load.

mod compaction;
mod disk_use;
mod history;
mod hostile_streams;
mod hostile_tenant;
mod idle;
pub(crate) mod masses;
mod soak;
