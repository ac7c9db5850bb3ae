//! The start of a node: opens its storage, connects its parts, and spawns its tasks.

mod background;
pub(super) mod identity;
mod start;
mod storage;
