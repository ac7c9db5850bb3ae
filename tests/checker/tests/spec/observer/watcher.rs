//! A client that knows the locks only by their events.

use std::collections::{BTreeMap, BTreeSet};

use evermind_lock::lock_event::{LockChange, LockEvent};
use evermind_lock::names::Resource;
use evermind_lock::table::LockTable;
use proptest::prelude::*;
use proptest::test_runner::TestCaseResult;

#[derive(Default)]
pub(super) struct Watcher(BTreeMap<Resource, Known>);

/// The fencing tokens of the grants of a lock, and the tickets of those who wait for it.
#[derive(Debug, Default, PartialEq, Eq)]
struct Known {
    tokens: BTreeSet<u64>,
    tickets: BTreeSet<u64>,
}

impl Watcher {
    /// Takes the events of an entry. After them the client knows what the table has.
    pub(super) fn see(&mut self, table: &mut LockTable) -> TestCaseResult {
        let events: Vec<_> = table.take_lock_events().collect();
        for LockEvent {
            resource,
            change,
            at_ms,
            ..
        } in events
        {
            prop_assert_eq!(at_ms, table.now_ms());
            let known = self.0.entry(resource).or_default();
            let is_news = match change {
                LockChange::Granted(token, ticket) => {
                    let waited = ticket.is_none_or(|ticket| known.tickets.remove(&ticket));
                    known.tokens.insert(token) && waited
                }
                LockChange::Released(token)
                | LockChange::Expired(token)
                | LockChange::ForceReleased(token) => known.tokens.remove(&token),
                LockChange::Queued(ticket) => known.tickets.insert(ticket),
                LockChange::WaitEnded(ticket, _) => known.tickets.remove(&ticket),
                LockChange::Extended(token)
                | LockChange::Downgraded(token)
                | LockChange::Admitted(token)
                | LockChange::Finished(token)
                | LockChange::ReleaseDeferred(token) => known.tokens.contains(&token),
                LockChange::Used(_)
                | LockChange::SessionEnded(_)
                | LockChange::DelayEnded(_)
                | LockChange::Frozen
                | LockChange::Unfrozen(_)
                | LockChange::LimitChanged(_) => true,
            };
            prop_assert!(is_news, "{change:?} a second time");
        }
        for (resource, known) in &self.0 {
            let lock = table.lock(resource);
            let grants = lock.iter().flat_map(|lock| &lock.grants);
            let waiters = table.waiters(resource, 0, 1_000).waiters;
            let real = Known {
                tokens: grants.map(|grant| grant.fencing_token).collect(),
                tickets: waiters.iter().map(|waiter| waiter.ticket).collect(),
            };
            prop_assert_eq!(known, &real, "{:?}", resource);
        }
        Ok(())
    }
}
