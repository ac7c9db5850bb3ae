//! A ring buffer of events, bounded by count and by bytes.

use std::collections::VecDeque;
use std::collections::vec_deque::Iter;

use evermind_lock::command::Description;
use evermind_lock::freeze::FreezeView;
use evermind_lock::lock_event::LockEvent;
use evermind_lock::names::Owner;

pub(super) const LOCK_EVENTS_MAX: usize = 65_536;
const BYTES_MAX: usize = 32 << 20;
/// Estimated size in bytes of an event, excluding its strings.
const EVENT_BYTES: usize = 160;

/// A position in the stream of lock events, between two events. Ordered like the Raft log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EventPosition {
    /// Index of the Raft log entry that produced the preceding event.
    pub log_index: u64,
    /// Number of events before this position that the log entry at `log_index` produced.
    pub count: u32,
}

impl EventPosition {
    /// Returns the position after all events of the Raft log entry at `log_index`.
    pub fn after_entry(log_index: u64) -> Self {
        Self {
            log_index,
            count: u32::MAX,
        }
    }
}

#[derive(Debug)]
pub(super) struct Ring {
    /// The buffered events, oldest first, each with the stream position just after it.
    events: VecDeque<(EventPosition, LockEvent)>,
    bytes: usize,
    /// Events before this position have been evicted.
    pub(super) oldest: EventPosition,
}

impl Ring {
    pub(super) fn new(upto: u64) -> Self {
        Self {
            events: VecDeque::new(),
            bytes: 0,
            oldest: EventPosition::after_entry(upto),
        }
    }

    pub(super) fn push(&mut self, position: EventPosition, event: LockEvent) {
        self.bytes += bytes(&event);
        // If the ring held one event too many, even briefly, its allocation would double. So old
        // events are dropped before the new one is added.
        while (self.events.len() >= LOCK_EVENTS_MAX || self.bytes > BYTES_MAX)
            && let Some((position, dropped)) = self.events.pop_front()
        {
            self.bytes -= bytes(&dropped);
            self.oldest = position;
        }
        self.events.push_back((position, event));
    }

    pub(super) fn after(&self, position: EventPosition) -> Iter<'_, (EventPosition, LockEvent)> {
        let first = self.events.partition_point(|(at, _)| *at <= position);
        self.events.range(first..)
    }
}

pub(super) fn bytes(event: &LockEvent) -> usize {
    let description = event.description();
    let texts = description.map_or(0, Description::text_bytes);
    let freeze = event.freeze().map_or(0, freeze_bytes);
    let forced = event
        .forced()
        .map_or(0, |forced| forced.texts().map(str::len).sum());
    EVENT_BYTES + event.resource.key.as_str().len() + texts + freeze + forced
}

fn freeze_bytes(freeze: &FreezeView) -> usize {
    let owner = freeze.owner.as_ref().map_or("", Owner::as_str);
    freeze.target.text().len() + freeze.reason.as_str().len() + owner.len()
}
