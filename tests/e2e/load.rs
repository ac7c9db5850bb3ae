//! Resource usage and latency, from an idle cluster to a hostile load.

mod hostile_streams;
mod idle;
mod masses;
mod soak;
