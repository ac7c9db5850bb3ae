//! The newest changes of locks, for clients that watch them.
//!
//! Every node applies the same entries, so a position in this log means the same on every node: a client goes on at
//! another one without a gap. The log is in memory. It is cleared when a snapshot replaces the table, and starts behind the last
//! checkpoint when the node starts.

mod grant_times;
mod lock_snapshot;
mod ring;
mod subscribers;
mod subscription;

use evermind_lock::lock_event::{LockChange, LockEvent};
use parking_lot::Mutex;

use self::grant_times::GrantTimes;
pub use self::ring::EventPosition;
use self::ring::Ring;
use self::subscribers::Subscribers;
pub use self::subscribers::{SUBSCRIBERS_MAX, SUBSCRIBERS_PER_IDENTITY_MAX};
pub use self::subscription::{EventBatch, EventFilter, EventsLost, Subscription};

/// The newest events of one node, and those who watch them.
#[derive(Debug)]
pub struct LockEventLog(Mutex<State>);

#[derive(Debug)]
struct State {
    /// Changes of holders and queues.
    changes: Ring,
    /// See [`EventFilter::has_optional`]. Apart, because the extensions of 100,000 leases would displace all changes in seconds.
    optional: Ring,
    grant_times: GrantTimes,
    /// The newest entry whose events are here.
    upto: u64,
    subscribers: Subscribers,
}

impl LockEventLog {
    /// An empty log behind the entry `upto`.
    pub fn new(upto: u64) -> Self {
        Self(Mutex::new(State {
            changes: Ring::new(upto),
            optional: Ring::new(upto),
            grant_times: GrantTimes::default(),
            upto,
            subscribers: Subscribers::default(),
        }))
    }

    /// Adds the events of the entries up to `upto`, and wakes those who wait for them. [`LockChange::Used`] is left out: it is
    /// not for clients, and positions must not count it.
    pub fn append(&self, events: &mut Vec<(u64, LockEvent)>, upto: u64) {
        let mut state = self.0.lock();
        let state = &mut *state;
        let mut last = EventPosition::behind(state.upto);
        for (log_index, event) in events.drain(..) {
            if matches!(event.change, LockChange::Used(_)) {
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
            if let LockChange::Granted(token, _) = event.change {
                state.grant_times.note(token, event.at_ms);
            }
            let is_optional = matches!(
                event.change,
                LockChange::Extended(_) | LockChange::SessionEnded { .. }
            );
            state.subscribers.wake(&event.resource, is_optional, before);
            let ring = if is_optional {
                &mut state.optional
            } else {
                &mut state.changes
            };
            ring.push(last, event);
        }
        state.upto = upto.max(state.upto);
    }

    /// The time from a grant to the event that ends it, in ms. `None` for other events, and if this node does not remember
    /// the grant.
    pub fn held_ms(&self, event: &LockEvent) -> Option<u64> {
        let (LockChange::Released(token)
        | LockChange::Expired(token)
        | LockChange::ForceReleased(token)) = event.change
        else {
            return None;
        };
        event
            .at_ms
            .checked_sub(self.0.lock().grant_times.granted_ms(token)?)
    }

    /// A snapshot replaced the table: the events in between are unknown here.
    pub(crate) fn restart(&self, upto: u64) {
        let mut state = self.0.lock();
        evermind_lock::mutant!(EventsLostOverSnapshot: state.upto = upto; return);
        state.changes = Ring::new(upto);
        state.optional = Ring::new(upto);
        state.grant_times = GrantTimes::default();
        state.upto = upto;
        state.subscribers.wake_all(EventPosition::default());
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests;
