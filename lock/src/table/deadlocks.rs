//! Read-only queries of the wait-for graph: the chain of holders behind a lock, and deadlocks.
//!
//! The table does not store which task waits, only which session. So a session is assumed to keep
//! its grants until all its waits are granted, and every other holder is assumed to release.
//! `reader` selects the waits and grants that count, `graph` connects them, and `reduction` removes
//! all that can proceed. A part of the table that was not read counts as able to proceed, so the
//! bound on the work can hide a deadlock, but cannot invent one.

use self::graph::Graph;
use self::reader::Reader;
use super::LockTable;
use crate::names::{Resource, TenantId};

mod chain;
mod graph;
mod reader;
mod reduction;
mod view;

pub use view::{Blockers, DEADLOCK_EDGES_MAX, Deadlocks, FrozenWait, Party, PartyKind, WaitEdge};

/// The budget of one search for deadlocks: 8,192 grants, or 2,048 waits. No entry is applied during
/// a search, so it must not take longer than an entry may.
const SEARCH_STEPS_MAX: usize = 8_192;
/// The budget of one chain.
const CHAIN_STEPS_MAX: usize = 4_096;

impl LockTable {
    /// Returns the chain of holders and waiters that block a lock, and the deadlock that its
    /// waiters are in or behind. Reads only locks whose keys start with `prefix`, which the key of
    /// `resource` must do. Can take milliseconds in a large table.
    pub fn blockers(&self, resource: &Resource, prefix: &str) -> Blockers {
        let reader = |steps| Reader::new(&self.state, &resource.tenant, prefix, steps);
        let chain_reader = reader(CHAIN_STEPS_MAX);
        let chain = chain::of(&chain_reader, &resource.key);
        let frozen_waits = chain.frozen_waits.into_iter().filter_map(|(key, waiter)| {
            let freeze = self.freeze_of(&resource.with_key(&key))?;
            Some(FrozenWait {
                key,
                waiter,
                freeze,
            })
        });
        let reader = reader(SEARCH_STEPS_MAX);
        let found = Graph::of_lock(&reader, &resource.key).deadlock_of(&resource.key);
        Blockers {
            chain: chain.edges,
            frozen_waits: frozen_waits.collect(),
            is_truncated: chain.is_truncated,
            is_deadlocked: found.as_ref().is_some_and(|(_, is_member)| *is_member),
            deadlock: found.and_then(|(cycle, _)| cycle),
            is_complete: !reader.is_exhausted(),
        }
    }

    /// Returns the deadlocks among a tenant's locks whose keys start with `prefix`. Can take
    /// milliseconds in a large table.
    pub fn deadlocks(&self, tenant: &TenantId, prefix: &str) -> Deadlocks {
        let reader = Reader::new(&self.state, tenant, prefix, SEARCH_STEPS_MAX);
        let (cycles, count) = Graph::of_tenant(&reader).deadlocks();
        Deadlocks {
            cycles,
            count,
            is_complete: !reader.is_exhausted(),
        }
    }

    /// Returns the first tenant after `after` that may have a deadlock: one of its sessions
    /// waits, holds permits, or holds a lock that has a waiter.
    pub fn next_tenant_with_waits(&self, after: Option<&TenantId>) -> Option<TenantId> {
        self.state.sessions.index.urgent.next_group(after).cloned()
    }
}
