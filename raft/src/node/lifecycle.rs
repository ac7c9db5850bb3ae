//! The start of a node: opens its storage, connects its parts, and spawns its tasks.

pub(super) mod identity;
pub(super) mod start;
pub(super) mod storage;
