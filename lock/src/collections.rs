//! Collections for a table of a million locks. See `docs/internals/adr/0008-own-collections.md` for the
//! measurements against the standard collections.
//!
//! - `ResourceMap`: the locks, in a copy-on-write tree for each tenant, so that a listing reads only
//!   its own page.
//! - `CowMap`: a sharded map that is cloned in time proportional to its groups, not to its entries.
//! - `AdaptiveMap`: one such tree or shard, a queue, or the holders of a lock. A sorted list while
//!   it is small, a copy-on-write tree when it is large.
//! - `ChunkedMap`: a deadline queue, for entries that are mostly added at the end.
//! - `CowVec`: the requests of a waiter, which a change of the waiter's other fields does not copy.
//! - `FairQueue`: a deadline queue for each tenant, so that tenants can take turns.
//! - `FairDeadlines`: a `ChunkedMap` for each tenant, for the far more numerous plain leases.

mod adaptive_map;
mod bitmap;
mod chunked_map;
mod cow_map;
mod cow_vec;
mod fair_deadlines;
mod fair_queue;
mod resource_map;

pub(crate) use adaptive_map::AdaptiveMap;
pub(crate) use chunked_map::{At, ChunkedMap};
pub use cow_map::HashKey;
pub(crate) use cow_map::{CowMap, ShardKey};
pub(crate) use cow_vec::CowVec;
pub(crate) use fair_deadlines::FairDeadlines;
pub(crate) use fair_queue::FairQueue;
pub(crate) use resource_map::ResourceMap;
#[cfg(test)]
pub(crate) use resource_map::WIDTH;
