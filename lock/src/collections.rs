//! Collections for a table of a million locks. See `docs/adr/0008-own-collections.md` for the
//! measurements against the standard collections.
//!
//! - `CowMap`: a sharded map that is frozen in time proportional to its groups, not to its entries.
//! - `AdaptiveMap`: one shard of it. A sorted list while it is small, a tree when it is large.
//! - `ChunkedMap`: a deadline queue, for entries that are mostly added at the end.

mod adaptive_map;
mod chunked_map;
mod cow_map;

pub(crate) use chunked_map::ChunkedMap;
pub use cow_map::HashKey;
#[cfg(test)]
pub(crate) use cow_map::SHARDS;
pub(crate) use cow_map::{CowMap, ShardKey};
