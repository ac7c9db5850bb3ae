//! The data that `top` displays.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use evermind_client::{EventType, LockEvent, LockInfo, LocksPage};

use crate::admin::cluster::views::View;

/// Number of samples kept for grants per second and for read latency.
const HISTORY: usize = 240;
/// When `top` tracks more locks than this, it forgets the locks that are no longer held.
const SEEN_MAX: usize = 10_000;

/// The last grant of a lock, and how often it was granted.
#[derive(Debug, Clone, Copy)]
struct Seen {
    token: u64,
    since: Instant,
    grants: u64,
}

/// The cluster and its locks at one moment.
#[derive(Default)]
pub(super) struct Picture {
    pub(super) nodes: Vec<View>,
    pub(super) locks: Vec<LockInfo>,
    pub(super) has_more: bool,
    /// The number of locks granted in each second, oldest first.
    pub(super) grants: VecDeque<u64>,
    /// The error of the last lock query, if it failed.
    pub(super) trouble: Option<String>,
    seen: BTreeMap<String, Seen>,
    read_times: VecDeque<Duration>,
}

impl Picture {
    pub(super) fn begin(&mut self) {
        self.grants.push_back(0);
        if self.grants.len() > HISTORY {
            self.grants.pop_front();
        }
    }

    pub(super) fn see(&mut self, event: &LockEvent) {
        let (EventType::Granted, Some(key), Some(token)) =
            (&event.kind, &event.key, event.fencing_token)
        else {
            return;
        };
        if let Some(second) = self.grants.back_mut() {
            *second += 1;
        }
        let grants = self.seen.get(key).map_or(0, |seen| seen.grants);
        let seen = Seen {
            token,
            since: Instant::now(),
            grants: grants + 1,
        };
        self.seen.insert(key.clone(), seen);
    }

    /// Stores a page of held locks. `took` is the latency of the read.
    pub(super) fn read(&mut self, page: LocksPage, took: Duration) {
        self.has_more = page.cursor.is_some();
        self.locks = page.locks;
        let now = Instant::now();
        for lock in &self.locks {
            let token = lock.fencing_token;
            let seen = self.seen.entry(lock.key.clone()).or_insert(Seen {
                token,
                since: now,
                grants: 0,
            });
            if seen.token != token {
                (seen.token, seen.since) = (token, now);
            }
        }
        // Sort by queue length, then by hold time, both descending.
        let seen = &self.seen;
        self.locks.sort_by_key(|lock| {
            (
                u64::MAX - lock.waiting,
                seen.get(&lock.key).map(|s| s.since),
            )
        });
        if self.seen.len() > SEEN_MAX {
            let held: BTreeSet<_> = self.locks.iter().map(|lock| &lock.key).collect();
            self.seen.retain(|key, _| held.contains(key));
        }
        self.read_times.push_back(took);
        if self.read_times.len() > HISTORY {
            self.read_times.pop_front();
        }
    }

    /// Returns a lock's hold time and grant count, as observed by this command.
    pub(super) fn of(&self, lock: &LockInfo) -> (Duration, u64) {
        let seen = self.seen.get(&lock.key);
        seen.map_or((Duration::ZERO, 0), |seen| {
            (seen.since.elapsed(), seen.grants)
        })
    }

    /// Returns the median and 99th percentile latency of linearizable reads.
    pub(super) fn read_times(&self) -> (Duration, Duration) {
        let mut times: Vec<_> = self.read_times.iter().copied().collect();
        times.sort_unstable();
        let at =
            |percent: usize| times.get((times.len() * percent / 100).min(times.len().max(1) - 1));
        let [median, slow] = [50, 99].map(|percent| at(percent).copied().unwrap_or_default());
        (median, slow)
    }
}
