//! G: whether some order of the operations explains every reply.
//!
//! Each lock is searched on its own, with the algorithm of Wing and Gong in the just-in-time form of Lowe
//! ("Testing for linearizability", 2017). It walks through the history in time and keeps every configuration that
//! is still possible: a state of the lock, and which of the pending operations have taken effect. An operation
//! takes effect at the latest when it returns, and earlier only where another one needs it.
//!
//! An operation without a known outcome may take effect at any time after its request, and here any number of
//! times. That may let a wrong history pass, but never accuses a correct one, and it keeps the number of
//! configurations small. The log checker is stricter.

mod search;
mod state;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use crate::history::clocks::ClockBound;
use crate::history::{History, Record};
use crate::rules::counts;
use crate::verdict::Verdict;
use search::Search;
use state::Observations;

/// How much is searched.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WindowOptions {
    /// Operations in one window. Adjacent windows are searched as one.
    pub max_records: usize,
    /// Windows of one lock. If it has more, they are sampled evenly, the first one included.
    pub windows_per_key: usize,
    /// Configurations that are explored in one window. A window that needs more is undecided.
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

/// Searches windows of the history of each lock.
///
/// # Panics
/// If `max_records` is 0.
pub fn check_linearizability(
    history: &History,
    clocks: ClockBound<'_>,
    options: WindowOptions,
) -> Verdict {
    assert!(options.max_records > 0, "a window holds an operation");
    let mut of_key: BTreeMap<&str, Vec<&Record>> = BTreeMap::new();
    for record in &history.records {
        of_key.entry(&record.key).or_default().push(record);
    }
    let mut verdict = counts(history);
    for (key, records) in of_key {
        let forced = history.forced.iter().filter(|forced| forced.key == key);
        let observations = Observations::of(&records, forced, clocks);
        Search::new(key, &observations, options).run(&mut verdict);
    }
    verdict
}
