//! The newest changes of locks, for clients that watch them.
//!
//! Every node applies the same entries, so a position in this log means the same on every node: a client goes on at
//! another one without a gap. The log is in memory. It is cleared when a snapshot replaces the table, and starts behind the last
//! checkpoint when the node starts.

mod subscribers;
mod subscription;

use std::collections::VecDeque;

use evermind_lock::command::Description;
use evermind_lock::lock_event::{LockChange, LockEvent};
use parking_lot::Mutex;

use self::subscribers::Subscribers;
pub use self::subscribers::{SUBSCRIBERS_MAX, SUBSCRIBERS_PER_IDENTITY_MAX};
pub use self::subscription::{EventBatch, EventFilter, EventsLost, Subscription};

/// Events that a node keeps.
pub(super) const LOCK_EVENTS_MAX: usize = 65_536;
/// Their bytes: 32 MiB.
const BYTES_MAX: usize = 32 << 20;
/// What an event takes beside its texts.
const EVENT_BYTES: usize = 160;

/// A place between two events. Ordered as the log is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EventPosition {
    /// The index of the log entry of the event before this place.
    pub log_index: u64,
    /// How many events of that entry are before this place.
    pub count: u32,
}

impl EventPosition {
    /// Behind every event of an entry.
    pub fn behind(log_index: u64) -> Self {
        Self {
            log_index,
            count: u32::MAX,
        }
    }
}

/// The newest events of one node, and those who watch them.
#[derive(Debug)]
pub struct LockEventLog(Mutex<State>);

#[derive(Debug)]
struct State {
    /// Each with the place behind it.
    events: VecDeque<(EventPosition, LockEvent)>,
    bytes: usize,
    /// Events before this place are no longer here.
    oldest: EventPosition,
    /// The newest entry whose events are here.
    upto: u64,
    subscribers: Subscribers,
}

impl LockEventLog {
    /// An empty log behind the entry `upto`.
    pub fn new(upto: u64) -> Self {
        Self(Mutex::new(State {
            events: VecDeque::new(),
            bytes: 0,
            oldest: EventPosition::behind(upto),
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
            state.subscribers.wake(&event.resource, before);
            let event_bytes = bytes(&event);
            state.make_room(event_bytes);
            state.bytes += event_bytes;
            state.events.push_back((last, event));
        }
        state.upto = upto.max(state.upto);
    }

    /// A snapshot replaced the table: the events in between are unknown here.
    pub(crate) fn restart(&self, upto: u64) {
        let mut state = self.0.lock();
        evermind_lock::mutant!(EventsLostOverSnapshot: state.upto = upto; return);
        state.events.clear();
        state.bytes = 0;
        state.oldest = EventPosition::behind(upto);
        state.upto = upto;
        state.subscribers.wake_all(EventPosition::default());
    }
}

impl State {
    /// Drops the oldest events until one of this size fits. One too many would double the memory of the ring.
    fn make_room(&mut self, event_bytes: usize) {
        while (self.events.len() >= LOCK_EVENTS_MAX || self.bytes + event_bytes > BYTES_MAX)
            && let Some((position, dropped)) = self.events.pop_front()
        {
            self.bytes -= bytes(&dropped);
            self.oldest = position;
        }
    }
}

fn bytes(event: &LockEvent) -> usize {
    let description = event.description();
    let texts = description.map_or(0, Description::text_bytes);
    EVENT_BYTES + event.resource.key.as_str().len() + texts
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests;
