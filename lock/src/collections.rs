//! Collections for a table of a million locks. See `docs/adr/0008-own-collections.md` for the
//! measurements against the standard collections.
//!
//! - `CowMap`: a sharded map that is frozen in time proportional to its groups, not to its entries.
//! - `AdaptiveMap`: one shard of it. A sorted list while it is small, a tree when it is large.
//! - `ChunkedMap`: a deadline queue, for entries that are mostly added at the end.
//! - `FairQueue`: a deadline queue for each tenant, so that tenants can take turns.

mod adaptive_map;
mod chunked_map;
mod cow_map;
mod fair_queue;

pub(crate) use adaptive_map::AdaptiveMap;
pub(crate) use chunked_map::ChunkedMap;
pub use cow_map::HashKey;
#[cfg(test)]
pub(crate) use cow_map::SHARDS;
pub(crate) use cow_map::{CowMap, ShardKey};
pub(crate) use fair_queue::FairQueue;
