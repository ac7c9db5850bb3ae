//! Counts deadlocks when `/metrics` is scraped, so that an idle node does no work for them.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Duration;

use evermind_lock::names::TenantId;
use evermind_lock::table::LockTable;
use evermind_raft::api::Consistency;
use futures_util::FutureExt as _;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout_at};

use super::page::Page;
use super::table::{DEADLOCK_SEARCHES_INCOMPLETE, DEADLOCKS};
use crate::admission::time_budget::TimeBudget;
use crate::backend::Backend;

/// The time that one scrape spends on the search. The next scrape resumes it.
const SCRAPE_TIME: Duration = Duration::from_millis(250);

/// The number of deadlocks of each tenant, and `true` if its search was complete.
type Results = BTreeMap<TenantId, (usize, bool)>;

/// The results of a search that visits the tenants in turn, each with a budget of its own.
#[derive(Default)]
pub(crate) struct DeadlockCounts(Mutex<Rounds>);

#[derive(Default)]
struct Rounds {
    /// The round in progress. Its last tenant is the one after which it resumes.
    current: Results,
    previous: Results,
}

impl DeadlockCounts {
    pub(crate) async fn write(&self, backend: &impl Backend, budget: &TimeBudget, page: &mut Page) {
        // Set before the mutex is taken, so that concurrent scrapes do not add up their times.
        let deadline = Instant::now() + SCRAPE_TIME;
        let mut rounds = self.0.lock().await;
        let _ = timeout_at(deadline, rounds.finish(backend, budget)).await;
        let (count, incomplete) = rounds.totals();
        page.count(DEADLOCKS, &[], count as u64);
        page.count(DEADLOCK_SEARCHES_INCOMPLETE, &[], incomplete as u64);
    }
}

impl Rounds {
    fn last(&self) -> Option<&TenantId> {
        self.current.keys().next_back()
    }

    /// Searches the remaining tenants of the current round. Cancel-safe.
    async fn finish(&mut self, backend: &impl Backend, budget: &TimeBudget) {
        while let Some(tenant) = read(backend, |t| t.next_tenant_with_waits(self.last())) {
            let search = || read(backend, |table| Some(table.deadlocks(&tenant, "")));
            let found = budget.run_exclusive(None, search).await;
            let result = found.map_or((0, false), |found| (found.count, found.is_complete));
            self.current.insert(tenant, result);
        }
        self.previous = std::mem::take(&mut self.current);
    }

    /// Returns the deadlocks and the incomplete searches, from each tenant's newest result.
    fn totals(&self) -> (usize, usize) {
        let from = self.last().map_or(Bound::Unbounded, Bound::Excluded);
        let older = self.previous.range::<TenantId, _>((from, Bound::Unbounded));
        let results = self.current.iter().chain(older);
        results.fold((0, 0), |(all, incomplete), (_, (count, is_complete))| {
            (all + count, incomplete + usize::from(!is_complete))
        })
    }
}

fn read<T>(backend: &impl Backend, find: impl FnOnce(&LockTable) -> Option<T> + Send) -> Option<T> {
    backend
        .read(Consistency::Stale, find)
        .now_or_never()?
        .ok()?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unfinished_round_keeps_the_results_of_the_tenants_that_it_has_not_reached() {
        let results = |all: &[(&str, usize, bool)]| {
            let result = |&(name, count, is_complete): &(&str, _, _)| {
                (TenantId::new(name).unwrap(), (count, is_complete))
            };
            all.iter().map(result).collect()
        };
        let mut rounds = Rounds {
            current: Results::new(),
            previous: results(&[("a", 1, true), ("b", 2, false), ("c", 4, false)]),
        };
        assert_eq!(rounds.totals(), (7, 2));
        rounds.current = results(&[("b", 8, true)]);
        assert_eq!(rounds.totals(), (12, 1));
    }
}
