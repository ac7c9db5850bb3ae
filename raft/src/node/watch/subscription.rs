//! One client's subscription to lock events.

use std::iter::{from_fn, once};
use std::sync::Arc;

use evermind_admission::Permit;
use evermind_lock::command::LicenceId;
use evermind_lock::lock_event::{LockChange, LockEvent};
use evermind_lock::names::TenantId;

use super::ring::{EventPosition, LOCK_EVENTS_MAX, Ring, bytes};
use super::subscribers::Signal;
use super::{LockEventLog, State};

const BATCH_MAX: usize = 256;
/// No more events are added to a batch once it exceeds this size in bytes.
const BATCH_BYTES_MAX: usize = 64 << 10;
/// Maximum number of events scanned per read. Log entries cannot be applied during a scan.
const SEARCH_MAX: usize = 4_096;

/// Selects the events that a subscription receives.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EventFilter {
    /// Only locks of this tenant; `None` for all tenants.
    pub tenant: Option<TenantId>,
    /// Only locks whose keys start with this prefix, and the freezes that cover any such key.
    pub prefix: String,
    /// True to match only the lock whose key equals `prefix` exactly.
    pub is_exact: bool,
    /// True to include lease extensions and session ends. Session events have no key, so they match
    /// only the empty prefix.
    pub has_optional: bool,
}

impl EventFilter {
    fn has(&self, event: &LockEvent) -> bool {
        let tenant = &event.resource.tenant;
        let key = event.resource.key.as_str();
        let is_watched = || match (event.freeze(), self.is_exact) {
            (Some(freeze), true) => freeze.target.covers(&self.prefix),
            (Some(freeze), false) => freeze.target.overlaps(&self.prefix),
            (None, true) => key == self.prefix,
            (None, false) => key.starts_with(&self.prefix),
        };
        self.tenant.as_ref().is_none_or(|own| own == tenant) && is_watched()
    }
}

/// A batch of lock events, read from a [`Subscription`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EventBatch {
    /// Events in log order, each with the position after it.
    pub events: Vec<(EventPosition, LockEvent)>,
    /// The position from which to resume: all matching events before it have been returned.
    pub upto: EventPosition,
}

/// An error in subscribing to or reading events.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum EventsLost {
    /// This node does not have the events at the requested position.
    #[error("the events after this cursor are no longer on this node")]
    Gone {
        /// The oldest position from which this node has all events.
        oldest: EventPosition,
        /// The position after this node's newest event.
        newest: EventPosition,
    },
    /// The node or the licence has reached its limit of event subscribers.
    #[error("too many subscribers on this node")]
    TooMany,
}

/// A subscription to lock events. Dropping it unsubscribes.
#[derive(Debug)]
pub struct Subscription {
    log: Arc<LockEventLog>,
    filter: EventFilter,
    number: u64,
    signal: Arc<Signal>,
    position: EventPosition,
    _permit: Permit,
}

impl Subscription {
    /// Subscribes to the events after position `after`, or to new events if it is `None`. `after`
    /// may come from another node, and may refer to entries that this node has not applied yet.
    ///
    /// # Errors
    /// [`EventsLost::Gone`] if those events were evicted; [`EventsLost::TooMany`] at the subscriber
    /// limit (1,024 per node, 256 per licence, 64 for operators, whose `payer` is `None`).
    pub fn new(
        log: &Arc<LockEventLog>,
        payer: Option<LicenceId>,
        filter: EventFilter,
        after: Option<EventPosition>,
    ) -> Result<Self, EventsLost> {
        let mut state = log.0.lock();
        let Ok(permit) = state.subscriber_shares.take(payer) else {
            return Err(EventsLost::TooMany);
        };
        let position = after.unwrap_or(EventPosition::after_entry(state.upto));
        state.check(&filter, position)?;
        evermind_lock::mutant!(CursorSkipsEntry: let position = EventPosition::after_entry(position.log_index));
        let subscribers = &mut state.subscribers;
        let (number, signal) =
            subscribers.add(filter.tenant.as_ref(), &filter.prefix, filter.has_optional);
        signal.set(position);
        drop(state);
        Ok(Self {
            log: Arc::clone(log),
            filter,
            number,
            signal,
            position,
            _permit: permit,
        })
    }

    /// Returns up to 256 unread events that match the filter and `is_match`, without waiting.
    ///
    /// # Errors
    /// [`EventsLost::Gone`] if unread events were evicted.
    pub fn read(
        &mut self,
        is_match: impl Fn(LockChange) -> bool,
    ) -> Result<EventBatch, EventsLost> {
        let state = self.log.0.lock();
        let newest = EventPosition::after_entry(state.upto);
        let mut batch = EventBatch {
            events: Vec::new(),
            upto: self.position.max(newest),
        };
        // Without a signal there is no new matching event. Events before the signalled position did
        // not match, so their eviction is harmless.
        if let Some(unread) = self.signal.take() {
            state.check(&self.filter, unread)?;
            let from = unread.max(self.position);
            let mut size = 0;
            for (searched, (at, event)) in state.after(&self.filter, from).enumerate() {
                let is_full = batch.events.len() == BATCH_MAX || size > BATCH_BYTES_MAX;
                if is_full || searched == SEARCH_MAX {
                    self.signal.set(batch.upto);
                    break;
                }
                batch.upto = *at;
                if self.filter.has(event) && is_match(event.change) {
                    size += bytes(event);
                    batch.events.push((*at, event.clone()));
                }
            }
            if !self.signal.is_set() {
                batch.upto = self.position.max(newest);
            }
        }
        self.position = batch.upto;
        Ok(batch)
    }

    /// Returns the position up to which all events were read.
    pub fn position(&self) -> EventPosition {
        self.position
    }

    /// Returns `true` if more than 16,384 events follow `known`, the last position sent to the
    /// client. The caller should then send a newer position, so that the client can still resume
    /// after older events are evicted.
    pub fn is_outrun(&self, known: EventPosition) -> bool {
        let state = self.log.0.lock();
        state
            .rings(&self.filter)
            .any(|ring| ring.after(known).len() > LOCK_EVENTS_MAX / 4)
    }

    /// Waits until there may be more events. Cancel-safe.
    pub async fn changed(&self) {
        self.signal.wait().await;
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let mut state = self.log.0.lock();
        let EventFilter { tenant, prefix, .. } = &self.filter;
        let subscribers = &mut state.subscribers;
        subscribers.remove(self.number, tenant.as_ref(), prefix);
    }
}

impl State {
    fn rings<'a>(&'a self, filter: &EventFilter) -> impl Iterator<Item = &'a Ring> + use<'a> {
        once(&self.changes).chain(filter.has_optional.then_some(&self.optional))
    }

    fn after<'a>(
        &'a self,
        filter: &EventFilter,
        position: EventPosition,
    ) -> impl Iterator<Item = &'a (EventPosition, LockEvent)> + use<'a> {
        let mut changes = self.changes.after(position).peekable();
        let optional = filter.has_optional.then(|| self.optional.after(position));
        let mut optional = optional.unwrap_or_default().peekable();
        from_fn(move || {
            let first =
                optional.next_if(|(at, _)| changes.peek().is_none_or(|(other, _)| at < other));
            first.or_else(|| changes.next())
        })
    }

    fn check(&self, filter: &EventFilter, position: EventPosition) -> Result<(), EventsLost> {
        match self.rings(filter).map(|ring| ring.oldest).max() {
            Some(oldest) if position < oldest => Err(EventsLost::Gone {
                oldest,
                newest: EventPosition::after_entry(self.upto),
            }),
            _ => Ok(()),
        }
    }
}
