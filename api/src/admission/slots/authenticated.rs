//! Authenticated connections.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::share::Share;
use super::{Connection, EVICTED, IDLE};

/// The number of eviction candidates that one scan of all connections collects.
const CANDIDATES_MAX: usize = 64;

/// The minimum delay before the next scan for an evictable connection, after a scan found none. A
/// shorter delay costs more CPU while all connections are busy; a longer delay refuses new
/// connections although one has become idle.
pub(super) const SEARCH_PAUSE: Duration = Duration::from_millis(10);

/// Busy and idle authenticated connections. Those outside any licence's share are evicted first, and
/// then the longest-idle one. A busy connection is never evicted.
///
/// A request on a connection within its share only updates that connection's atomics. The order of
/// those connections is computed on demand.
#[derive(Default)]
pub(super) struct Authenticated {
    all: HashMap<u64, Arc<Connection>>,
    /// The connections outside any share, by [`Share::may_hold`] and then by their age.
    uncounted: BTreeSet<(bool, u64)>,
    /// The next connections to evict, each with its `idle_since` at the time of the scan.
    candidates: VecDeque<(u64, Arc<Connection>)>,
    /// The time of the last scan that found no idle connection.
    none_idle_at: Option<Instant>,
}

impl Authenticated {
    pub(super) fn insert(&mut self, connection: Arc<Connection>) {
        self.all.insert(connection.order(), connection);
    }

    pub(super) fn remove(&mut self, connection: &Connection) -> bool {
        self.unrank(connection.order());
        self.all.remove(&connection.order()).is_some()
    }

    /// Notes whether a connection is evicted before the longest-idle one.
    pub(super) fn rank(&mut self, connection: &Connection, share: &Share) {
        let order = connection.order();
        self.unrank(order);
        if !share.is_counted() && self.all.contains_key(&order) {
            self.uncounted.insert((share.may_hold(), order));
        }
    }

    fn unrank(&mut self, order: u64) {
        self.uncounted.remove(&(false, order));
        self.uncounted.remove(&(true, order));
    }

    /// Removes an idle connection, and marks it as [`EVICTED`].
    pub(super) fn evict_one(&mut self) -> Option<Arc<Connection>> {
        // A busy connection is added again at the end of its request.
        while let Some((_, order)) = self.uncounted.pop_first() {
            if self.all[&order].change_phase(IDLE, EVICTED) {
                return self.all.remove(&order);
            }
        }
        self.next_candidate().or_else(|| {
            let now = Instant::now();
            let pause = |at| now.duration_since(at) < SEARCH_PAUSE;
            if self.none_idle_at.is_some_and(pause) {
                return None;
            }
            self.search();
            self.none_idle_at = self.candidates.is_empty().then_some(now);
            self.next_candidate()
        })
    }

    fn next_candidate(&mut self) -> Option<Arc<Connection>> {
        while let Some((idle_since, connection)) = self.candidates.pop_front() {
            // Skip a candidate that has served a request or was closed since the scan.
            if connection.idle_since() != idle_since || !self.all.contains_key(&connection.order())
            {
                continue;
            }
            // Fails if a request has just arrived on the connection.
            if connection.change_phase(IDLE, EVICTED) {
                self.remove(&connection);
                return Some(connection);
            }
        }
        None
    }

    fn search(&mut self) {
        let idle = self.all.values().filter(|c| c.phase() == IDLE);
        let mut idle: Vec<_> = idle.map(|c| (c.idle_since(), Arc::clone(c))).collect();
        if idle.len() > CANDIDATES_MAX {
            idle.select_nth_unstable_by_key(CANDIDATES_MAX, |(since, _)| *since);
            idle.truncate(CANDIDATES_MAX);
        }
        idle.sort_unstable_by_key(|(since, _)| *since);
        self.candidates = idle.into();
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty() && self.uncounted.is_empty()
    }
}
