//! The record of one request for one lock.

use std::num::NonZeroU64;

use evermind_lock::claim::LockMode;
use evermind_lock::limits::text_bytes;
use evermind_lock::lock_event::{LockEvent, WaitEnd};
use evermind_lock::names::{Key, Owner};

/// The memory of a name in addition to its text: the reference count, the length and alignment.
pub(super) const NAME_BYTES: usize = 32;

const COUNTER_BITS: u32 = 20;
const COUNTER_MAX: u64 = (1 << COUNTER_BITS) - 1;

/// A cluster time, and a counter that orders the events within that millisecond. An event has the
/// same stamp on every node. The counter is 1 if the time was inferred from a later event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Stamp(NonZeroU64);

impl Stamp {
    /// Returns a stamp before all events at `ms`.
    pub(super) fn inferred(ms: u64) -> Self {
        Self(NonZeroU64::MIN | (ms << COUNTER_BITS))
    }

    /// Returns the stamp of the next event, which happens at `ms`.
    pub(super) fn next(self, ms: u64) -> Self {
        let last = self.max(Self::inferred(ms)).0;
        Self(last.saturating_add(u64::from(last.get() & COUNTER_MAX < COUNTER_MAX)))
    }

    pub(super) fn is_inferred(self) -> bool {
        self.get() & COUNTER_MAX == 1
    }

    pub(super) fn ms(self) -> u64 {
        self.get() >> COUNTER_BITS
    }

    pub(super) fn get(self) -> u64 {
        self.0.get()
    }
}

/// The way in which a grant, or a wait without a grant, ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// The holder released the lock.
    Released,
    /// The holder's lease or session expired.
    Expired,
    /// The lock was force-released.
    ForceReleased,
    /// The request left the queue without getting the lock.
    NotGranted(WaitEnd),
}

/// The stored form of an [`Entry`].
#[derive(Debug, Default)]
pub(super) struct Record {
    pub(super) owner: Option<Owner>,
    pub(super) mode: LockMode,
    pub(super) ticket: u64,
    pub(super) token: Option<NonZeroU64>,
    pub(super) queued: Option<Stamp>,
    pub(super) granted: Option<Stamp>,
    pub(super) downgraded: Option<Stamp>,
    pub(super) ended: Option<Stamp>,
    pub(super) end: Option<End>,
    pub(super) delay_ended: Option<Stamp>,
}

/// One request for one lock: its wait, if it waited, and its grant, if it got the lock. All times
/// are cluster times in ms.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The lock's key.
    pub key: Key,
    /// The client's owner label.
    pub owner: Option<Owner>,
    /// The mode in which the lock was requested.
    pub mode: LockMode,
    /// The queue ticket, and the time at which the request joined the queue.
    pub queued: Option<(u64, u64)>,
    /// The fencing token of the grant.
    pub fencing_token: Option<u64>,
    /// The time of the grant. Unknown for some grants from before cluster version 2.
    pub granted_ms: Option<u64>,
    /// The time at which the exclusive grant became a shared one.
    pub downgraded_ms: Option<u64>,
    /// The kind and the time of the end; `None` while the request holds the lock or waits.
    pub ended: Option<(End, u64)>,
    /// The time at which the lock delay after the expiry ended.
    pub delay_ended_ms: Option<u64>,
}

impl Record {
    /// Creates a record with the owner and the mode of `event`.
    pub(super) fn of(event: &LockEvent) -> Self {
        Self {
            owner: event.description().and_then(|text| text.owner.clone()),
            mode: event.mode(),
            ..Self::default()
        }
    }

    /// Returns the memory of the owner label, as if no other record shared it.
    pub(super) fn owner_bytes(&self) -> usize {
        let owner = self.owner.as_ref();
        owner.map_or(0, |owner| NAME_BYTES + text_bytes(owner.as_str().len()))
    }

    /// Returns the cluster time from which the history is complete without this record.
    pub(super) fn irrelevant_from_ms(&self) -> u64 {
        let last = self.ended.or(self.granted).or(self.queued);
        last.map_or(0, |stamp| stamp.ms() + 1)
    }

    /// Returns the stamp of the request's grant or else its queueing, as of the stamp `at`. Returns
    /// `None` if that event had not happened yet, or was inferred.
    pub(super) fn opened(&self, at: u64) -> Option<Stamp> {
        let mut stamps = [self.granted, self.queued].into_iter().flatten();
        let last = stamps.find(|stamp| stamp.get() <= at);
        last.filter(|stamp| !stamp.is_inferred())
    }

    /// Returns the record as it was after the event with the stamp `at`.
    pub(super) fn entry(&self, key: &Key, at: u64) -> Entry {
        let ms = |stamp: Option<Stamp>| stamp.filter(|stamp| stamp.get() <= at).map(Stamp::ms);
        let is_waiting = self.granted.is_some_and(|stamp| stamp.get() > at);
        Entry {
            key: key.clone(),
            owner: self.owner.clone(),
            mode: self.mode,
            queued: ms(self.queued).map(|ms| (self.ticket, ms)),
            fencing_token: self.token.filter(|_| !is_waiting).map(NonZeroU64::get),
            granted_ms: ms(self.granted),
            downgraded_ms: ms(self.downgraded),
            ended: self.end.zip(ms(self.ended)),
            delay_ended_ms: ms(self.delay_ended),
        }
    }
}
