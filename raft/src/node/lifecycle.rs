//! Configuration, startup and shutdown of a node.

pub(super) mod config;
pub(super) mod identity;
pub(super) mod start;
pub(super) mod storage;
