//! G: linearizability. Some order of the operations must explain every reply.
//!
//! Each lock is searched on its own, with the algorithm of Wing and Gong in the just-in-time form
//! of Lowe ("Testing for linearizability", 2017). It walks through the history in time and keeps
//! every configuration that is still possible: a state of the lock, and which of the pending
//! operations have taken effect. An operation takes effect at the latest when it returns, and
//! earlier only where another one needs it.
//!
//! An operation without a known outcome may take effect at any time after its request, and here any
//! number of times. That may let a wrong history pass, but never fails a correct one, and it keeps
//! the number of configurations small. The try of a Redis client counts as such an operation. The
//! log checker is stricter.

mod search;
mod state;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use evermind_lock::claim::LockMode;

use crate::history::clocks::ClockBound;
use crate::history::freezes::periods;
use crate::history::sessions::sessions;
use crate::history::{History, Record};
use crate::rules::counts;
use crate::verdict::Verdict;
use search::Search;
use state::Observations;

/// Limits on the linearizability search.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WindowOptions {
    /// Maximum number of operations in a window. Adjacent windows are searched together.
    pub max_records: usize,
    /// Maximum number of windows per lock. Beyond that they are sampled evenly, including the
    /// first.
    pub windows_per_key: usize,
    /// Maximum configurations to explore per window. A window that needs more is left undecided.
    pub budget: u64,
}

impl Default for WindowOptions {
    fn default() -> Self {
        Self {
            max_records: 64,
            windows_per_key: 1_000,
            budget: 100_000,
        }
    }
}

/// Checks linearizability (G) on windows of each lock's history. Locks that clients request as
/// shared or as semaphores are not searched.
///
/// # Panics
/// If `max_records` is 0.
pub fn check_linearizability(
    history: &History,
    clocks: ClockBound<'_>,
    options: WindowOptions,
) -> Verdict {
    assert!(options.max_records > 0, "`max_records` must be at least 1");
    let mut of_key: BTreeMap<&str, Vec<&Record>> = BTreeMap::new();
    for record in &history.records {
        for key in record.locks() {
            of_key.entry(key).or_default().push(record);
        }
    }
    let is_exclusive = |record: &&Record| record.details.options.mode == LockMode::Exclusive;
    of_key.retain(|_, records| records.iter().all(is_exclusive));
    let sessions = sessions(&history.records, clocks);
    let frozen = periods::possible(history);
    let mut verdict = counts(history);
    for (key, records) in of_key {
        let locks: BTreeSet<&str> = records.iter().flat_map(|record| record.locks()).collect();
        let forced = history.forced.iter();
        let forced = forced.filter(|forced| locks.contains(forced.key.as_str()));
        let mut observations = Observations::of(&records, forced, &sessions, clocks);
        observations.ignore_refusals(|record| {
            let span = (record.invoked, record.returned);
            frozen.iter().any(|period| period.touches(key, span))
        });
        for call in history.redis.iter().flatten() {
            if call.uses(key) && call.op.tried().is_some() {
                observations.unknown.add_stranger(call.invoked);
            }
        }
        Search::new(key, &observations, options).run(&mut verdict);
    }
    verdict
}
