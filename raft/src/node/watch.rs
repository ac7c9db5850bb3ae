//! An in-memory log of recent lock events, for watchers.
//!
//! Every node applies the same entries, so a position in this log is valid on every node, and a
//! client can resume on another node without a gap. The log starts after the last checkpoint, and
//! is cleared when a snapshot replaces the table.

mod releases;
mod ring;
mod subscribers;
mod subscription;

use evermind_admission::{FairShare, limits};
use evermind_lock::lock_event::{LockChange, LockEvent};
use parking_lot::Mutex;

pub use self::releases::ReleaseWatch;
use self::releases::ReleaseWatchers;
pub use self::ring::EventPosition;
use self::ring::Ring;
use self::subscribers::Subscribers;
pub use self::subscription::{EventBatch, EventFilter, EventsLost, Subscription};

/// The recent lock events of one node, and their subscribers.
#[derive(Debug)]
pub struct LockEventLog(Mutex<State>);

#[derive(Debug)]
struct State {
    /// Events that change a lock's holders or queue, and the events of freezes.
    changes: Ring,
    /// Lease extension and session end events, kept apart so that they cannot evict the others.
    optional: Ring,
    /// Index of the last entry whose events were appended.
    upto: u64,
    subscribers: Subscribers,
    subscriber_shares: FairShare,
    release_watchers: ReleaseWatchers,
    watched_lock_shares: FairShare,
}

impl LockEventLog {
    /// Creates an empty event log that starts after the Raft log index `upto`.
    pub fn new(upto: u64) -> Self {
        Self(Mutex::new(State {
            changes: Ring::new(upto),
            optional: Ring::new(upto),
            upto,
            subscribers: Subscribers::default(),
            subscriber_shares: FairShare::new(limits::SUBSCRIBERS),
            release_watchers: ReleaseWatchers::default(),
            watched_lock_shares: FairShare::new(limits::WATCHED_LOCKS),
        }))
    }

    /// Moves `events` (pairs of Raft log index and event, up to index `upto`) into the event log,
    /// and wakes their subscribers. Skips the events that only feed statistics or the history.
    pub fn append(&self, events: &mut Vec<(u64, LockEvent)>, upto: u64) {
        let mut state = self.0.lock();
        let state = &mut *state;
        let mut last = EventPosition::after_entry(state.upto);
        for (log_index, event) in events.drain(..) {
            if matches!(
                event.change,
                LockChange::Used(_) | LockChange::ReleaseDeferred(_) | LockChange::Admitted(_)
            ) {
                continue;
            }
            let count = if last.log_index == log_index {
                last.count.saturating_add(1)
            } else {
                1
            };
            let before = EventPosition {
                log_index,
                count: count - 1,
            };
            last = EventPosition { log_index, count };
            let is_optional = matches!(
                event.change,
                LockChange::Extended(_) | LockChange::SessionEnded(_)
            );
            state.subscribers.wake(&event, is_optional, before);
            state.release_watchers.wake(&event);
            let ring = if is_optional {
                &mut state.optional
            } else {
                &mut state.changes
            };
            ring.push(last, event);
        }
        state.upto = upto.max(state.upto);
    }

    pub(crate) fn restart(&self, upto: u64) {
        let mut state = self.0.lock();
        evermind_lock::mutant!(EventsLostOverSnapshot: state.upto = upto; return);
        state.changes = Ring::new(upto);
        state.optional = Ring::new(upto);
        state.upto = upto;
        state.subscribers.wake_all(EventPosition::default());
        state.release_watchers.wake_all();
    }
}

#[cfg(test)]
mod tests;
