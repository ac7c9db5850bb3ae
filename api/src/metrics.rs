//! The Prometheus metrics served at `/metrics`.

pub(crate) mod deadlocks;
pub(crate) mod gauges;
pub(crate) mod http;
pub(crate) mod page;
pub(crate) mod process;
pub(crate) mod table;
#[cfg(test)]
mod tests;
