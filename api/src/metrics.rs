//! The Prometheus metrics served at `/metrics`.

pub(crate) mod deadlocks;
pub(crate) mod gauges;
pub(crate) mod http;
mod jobs;
pub(crate) mod node;
pub(crate) mod page;
mod process;
pub(crate) mod table;
#[cfg(test)]
mod tests;
