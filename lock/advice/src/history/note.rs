//! The input of the history: a *note* is a lock event, reduced to the facts that the history needs.
//!
//! Notes are stored in the history's file, so their layout never changes. A variant at the end of an
//! enum comes only from the events of cluster version 6, which no older release gets to read.

use evermind_lock::claim::LockMode;
use evermind_lock::command::{Description, KeyId};
use evermind_lock::lock_event::{Forced, LockChange, LockEvent, LockUse, WaitEnd};
use evermind_lock::names::{Metadata, OutcomeMessage, Owner, Resource, TenantId};
use serde::{Deserialize, Serialize};

use super::freeze_period::FreezePeriod;
use super::time::Moment;

/// An applied log entry.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPoint {
    /// The entry's index in the Raft log.
    pub log_index: u64,
    /// The time of the lock table after the entry.
    pub at: Moment,
}

/// One fact about a log entry.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Note {
    pub(super) point: LogPoint,
    pub(super) fact: Fact,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Fact {
    Progress,
    Gap,
    Event(Event),
    Freeze(TenantId, Box<FreezePeriod>),
    EventBy(Event, Cause),
}

/// The caller behind an event.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Cause {
    Request(KeyId),
    Forced(Box<Forced>),
}

impl Fact {
    pub(super) fn event(&self) -> Option<(&Event, Option<&Cause>)> {
        match self {
            Self::Event(event) => Some((event, None)),
            Self::EventBy(event, cause) => Some((event, Some(cause))),
            Self::Progress | Self::Gap | Self::Freeze(..) => None,
        }
    }
}

/// The part of a [`LockEvent`] that the history needs.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Event {
    pub(super) resource: Resource,
    pub(super) change: Change,
    /// The client's labels. For an admission, the owner is the caller that admitted the client.
    pub(super) description: Description,
    pub(super) mode: LockMode,
    /// The age of the wait or the grant that the event ends, in case its start has no record.
    pub(super) age_ms: Option<u64>,
    pub(super) is_success: Option<bool>,
    pub(super) message: Option<OutcomeMessage>,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) enum Change {
    Queued { ticket: u64 },
    Granted { token: u64, ticket: Option<u64> },
    Ended(Open, End),
    ReleaseDeferred { token: u64 },
    Downgraded { token: u64 },
    DelayEnded { token: u64 },
    Refused,
    Admitted { token: u64 },
    Finished { token: u64 },
}

/// Identifies an open record within its lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Open {
    /// The grant with this fencing token.
    Grant(u64),
    /// The wait with this ticket.
    Wait(u64),
}

/// The way in which a grant, or a wait without a grant, ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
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

impl Note {
    /// Notes that the entries up to `point` have no further events.
    pub fn progress(point: LogPoint) -> Self {
        Self {
            point,
            fact: Fact::Progress,
        }
    }

    /// Notes that the remaining events of the entries up to `point` are unknown.
    pub fn gap(point: LogPoint) -> Self {
        Self {
            point,
            fact: Fact::Gap,
        }
    }

    /// Notes an event of the entry at `point`. Returns `None` if the history ignores the event.
    pub fn event(point: LogPoint, event: &LockEvent) -> Option<Self> {
        let grant_ended = |token, end| Change::Ended(Open::Grant(token), end);
        let change = match event.change {
            LockChange::Queued(ticket) => Change::Queued { ticket },
            LockChange::WaitEnded(ticket, why) => {
                Change::Ended(Open::Wait(ticket), End::NotGranted(why))
            }
            LockChange::Granted(token, ticket) => Change::Granted { token, ticket },
            LockChange::Released(token) => grant_ended(token, End::Released),
            LockChange::Expired(token) => grant_ended(token, End::Expired),
            LockChange::ForceReleased(token) => grant_ended(token, End::ForceReleased),
            LockChange::ReleaseDeferred(token) => Change::ReleaseDeferred { token },
            LockChange::Downgraded(token) => Change::Downgraded { token },
            LockChange::DelayEnded(token) => Change::DelayEnded { token },
            LockChange::Used(LockUse::RefusedAtOnce) => Change::Refused,
            LockChange::Admitted(token) => Change::Admitted { token },
            LockChange::Finished(token) => Change::Finished { token },
            LockChange::Frozen | LockChange::Unfrozen(_) => {
                let mut period = FreezePeriod::new(event.freeze()?, point.at);
                period.ended = (event.change != LockChange::Frozen).then_some(point.at);
                let fact = Fact::Freeze(event.resource.tenant.clone(), Box::new(period));
                return Some(Self { point, fact });
            }
            LockChange::Extended(_)
            | LockChange::SessionEnded(_)
            | LockChange::LimitChanged(_)
            | LockChange::Used(_) => return None,
        };
        let mut description = event.description().cloned().unwrap_or_default();
        if let LockChange::Queued(_) | LockChange::WaitEnded(..) = event.change {
            description.metadata = None;
        }
        if let Some(name) = event.admitted_by() {
            description.owner = Some(name.clone());
        }
        let outcome = event.outcome.as_ref();
        let forced = event.forced().cloned().map(Box::new);
        let cause = (event.api_key.map(Cause::Request)).or(forced.map(Cause::Forced));
        let event = Event {
            resource: event.resource.clone(),
            change,
            description,
            mode: event.mode(),
            age_ms: event.waited_ms().or(event.held_ms),
            is_success: outcome.map(|outcome| outcome.is_success),
            message: outcome.and_then(|outcome| outcome.message.clone()),
        };
        let fact = match cause {
            Some(cause) => Fact::EventBy(event, cause),
            None => Fact::Event(event),
        };
        Some(Self { point, fact })
    }

    /// Returns the approximate memory of the note, in bytes.
    pub fn bytes(&self) -> usize {
        let event = match &self.fact {
            Fact::Event(event) | Fact::EventBy(event, _) => event,
            Fact::Freeze(..) => return size_of::<Self>() + FreezePeriod::BYTES_MAX,
            Fact::Progress | Fact::Gap => return size_of::<Self>(),
        };
        let texts = texts(&event.description, event.message.as_ref());
        let cause = match &self.fact {
            Fact::EventBy(_, Cause::Forced(forced)) => forced.texts().map(str::len).sum(),
            _ => 0,
        };
        let texts: usize = texts.map(str::len).sum();
        size_of::<Self>() + event.resource.key.as_str().len() + texts + cause
    }

    /// Returns the part of [`Self::bytes`] that is in the same allocations as the texts of `other`.
    pub fn bytes_shared_with(&self, other: &Self) -> usize {
        let (Some((own, _)), Some((other, _))) = (self.fact.event(), other.fact.event()) else {
            return 0;
        };
        texts(&own.description, own.message.as_ref())
            .zip(texts(&other.description, other.message.as_ref()))
            .filter(|(own, other)| own.as_ptr() == other.as_ptr())
            .map(|(own, _)| own.len())
            .sum()
    }
}

/// Returns the owner label, the metadata and the message, as far as they are set.
pub(super) fn texts<'a>(
    description: &'a Description,
    message: Option<&'a OutcomeMessage>,
) -> impl Iterator<Item = &'a str> {
    let texts = [
        description.owner.as_ref().map(Owner::as_str),
        description.metadata.as_ref().map(Metadata::as_str),
        message.map(OutcomeMessage::as_str),
    ];
    texts.into_iter().flatten()
}
