//! The wait queue of one resource.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::claim::{ClaimTerms, Share};
use crate::description::Description;
use crate::ids::{KeyId, LicenceId, OpId, SessionId};
use crate::key_set::KeySet;
use crate::lock_event::Asked;
use crate::metering::retries;
use crate::names::{Holder, Resource, text_digest};
use crate::request::RequestId;

/// One HTTP request that waits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WaitingRequest {
    pub(crate) operation: OpId,
    /// The API key it came with.
    pub(crate) caller: KeyId,
    /// Cluster time of the entry that first applied `operation`.
    pub(crate) since_ms: u64,
    /// The generation of its node's requests: see [`crate::state::dedup::node_records::NodeRecord`].
    pub(crate) generation: u64,
    /// `None` if the client did not name it.
    pub(crate) name: Option<RequestId>,
}

/// One holder in the queue, with every request that waits for it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Waiter {
    pub(crate) holder: Holder,
    /// The licence that is charged: one attempt when the wait begins, the rest when it ends.
    pub(crate) licence: LicenceId,
    /// The position in the queue: unique in the cluster, and rising. Assigned when it joins.
    pub(crate) ticket: u64,
    /// Cluster time of joining. Attempts count from here.
    pub(crate) joined_ms: u64,
    /// From joining to the end of the newest request's window.
    pub(crate) window_ms: u64,
    /// Of the newest request.
    pub(crate) retry_attempts: u32,
    /// Retries counted up to the newest request: its terms apply to later ones only.
    pub(crate) polled: u32,
    /// Attempts that were charged before this wait, and are not charged again.
    pub(crate) credit: u32,
    /// Of the newest request.
    pub(crate) lease_ms: u64,
    pub(crate) fifo: bool,
    /// In the order of attaching.
    pub(crate) attached: Vec<WaitingRequest>,
    /// Requests whose node was considered dead. They can return with
    /// [`crate::command::Action::Reattach`].
    pub(crate) detached: Vec<WaitingRequest>,
    /// When the waiter is removed. Set exactly while no request is attached.
    pub(crate) ticket_expires_ms: Option<u64>,
    /// The requests that this wait resolves, including detached ones.
    pub(crate) names: Vec<RequestId>,
    /// `None` for an exclusive lock without terms. Has a record of its own: see [`crate::state::locks::lock::TermedLock`].
    #[serde(skip)]
    pub(crate) terms: Option<Box<ClaimTerms>>,
}

impl Waiter {
    /// How much of the resource it asks for.
    pub(crate) fn share(&self) -> Share {
        self.terms
            .as_ref()
            .map_or(Share::Exclusive, |terms| terms.share)
    }

    /// The keys that it waits for together; `None` if it is only one.
    pub(crate) fn keys(&self) -> Option<&KeySet> {
        self.terms.as_ref()?.keys.as_ref()
    }

    /// See [`ClaimTerms::width`].
    pub(crate) fn width(&self) -> u32 {
        self.terms.as_ref().map_or(1, |terms| terms.width())
    }

    /// Whether this is the resource under which it is kept. The queues of its other keys have copies.
    pub(crate) fn leads(&self, resource: &Resource) -> bool {
        self.keys().is_none_or(|keys| keys.is_led_by(resource))
    }

    /// Whether its grant can add to the number of leases. That of others takes the place of a lease that has ended.
    pub(crate) fn adds_lease(&self) -> bool {
        self.share() != Share::Exclusive || self.keys().is_some()
    }

    /// Its settings, for statistics.
    pub(crate) fn asked(&self, description: Option<&Description>) -> Asked {
        let owner = description.and_then(|description| description.owner.as_ref());
        let ms = |ms| u32::try_from(ms).unwrap_or(u32::MAX);
        Asked {
            since_ms: self.joined_ms,
            lease_ms: self.session().map_or(ms(self.lease_ms), |_| 0),
            window_ms: ms(self.window_ms),
            retry_attempts: self.retry_attempts,
            fifo: self.fifo,
            is_shared: self.share() != Share::Exclusive,
            is_several: self.keys().is_some(),
            caller: owner.map_or_else(|| self.holder.digest(), |owner| text_digest(owner.as_str())),
        }
    }

    /// The session with which it ends.
    pub(crate) fn session(&self) -> Option<SessionId> {
        self.terms.as_ref()?.session
    }

    /// The window has passed once cluster time is past this.
    pub(crate) fn ends_ms(&self) -> u64 {
        self.joined_ms.saturating_add(self.window_ms)
    }

    /// Every request that may still have a client to answer.
    pub(crate) fn requests(&self) -> impl Iterator<Item = &WaitingRequest> {
        self.attached.iter().chain(&self.detached)
    }

    /// The attempts that polling would have taken until `now_ms`.
    pub(crate) fn attempts(&self, now_ms: u64) -> u32 {
        self.width() * (1 + self.polls(now_ms))
    }

    /// The retries that polling would have taken until `now_ms`.
    pub(crate) fn polls(&self, now_ms: u64) -> u32 {
        let waited_ms = now_ms.saturating_sub(self.joined_ms);
        retries(waited_ms, self.retry_attempts, self.window_ms).max(self.polled)
    }

    /// The window has passed from now on, and no more attempts are counted.
    fn end_now(&mut self, now_ms: u64) {
        self.polled = self.polls(now_ms);
        self.retry_attempts = self.polled;
        // Nothing is over in the ms of its end.
        let end_ms = now_ms.saturating_sub(1);
        self.joined_ms = self.joined_ms.min(end_ms);
        self.window_ms = end_ms - self.joined_ms;
    }

    /// The attempts that polling would take for the whole window.
    pub(crate) fn attempts_max(&self) -> u32 {
        self.width() * (1 + self.retry_attempts.max(self.polled))
    }
}

/// The wait queue. Cheap to clone, as a shard is copied with all its queues, and a queue may be
/// long.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<Waiter>", into = "Vec<Waiter>")]
pub(crate) struct Queue(Option<Arc<Waiters>>);

/// Never empty inside a [`Queue`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Waiters {
    by_ticket: BTreeMap<u64, Arc<Waiter>>,
    /// Derived: the ticket of each holder.
    tickets: BTreeMap<Holder, u64>,
    /// Derived: the tickets of waiters with an attached request. Only these can be granted.
    attached: BTreeSet<u64>,
    /// Derived: those of them that ask for a shared lock.
    shared: BTreeSet<u64>,
    /// Derived: how many of the attached waiters want strict order.
    strict: usize,
    /// Derived: the tickets of the attached waiters that wait for several keys.
    several: BTreeSet<u64>,
    /// Derived: how many waiters have terms.
    termed: usize,
}

/// Whom a waiter may pass, and who may pass it.
#[derive(Debug, Clone, Copy)]
struct Kind {
    is_shared: bool,
    is_strict: bool,
    has_several: bool,
}

impl From<&Waiter> for Kind {
    fn from(waiter: &Waiter) -> Self {
        Self {
            is_shared: waiter.share() == Share::Shared,
            is_strict: waiter.fifo,
            has_several: waiter.keys().is_some(),
        }
    }
}

impl Waiters {
    fn add(&mut self, waiter: Waiter) {
        self.termed += usize::from(waiter.terms.is_some());
        self.attach(waiter.ticket, !waiter.attached.is_empty(), (&waiter).into());
        self.tickets.insert(waiter.holder.clone(), waiter.ticket);
        self.by_ticket.insert(waiter.ticket, Arc::new(waiter));
    }
}

impl Waiters {
    /// Notes whether a waiter has an attached request.
    fn attach(&mut self, ticket: u64, is_attached: bool, kind: Kind) {
        if is_attached && self.attached.insert(ticket) {
            self.strict += usize::from(kind.is_strict);
            if kind.is_shared {
                self.shared.insert(ticket);
            }
            if kind.has_several {
                self.several.insert(ticket);
            }
        } else if !is_attached && self.attached.remove(&ticket) {
            self.strict -= usize::from(kind.is_strict);
            if kind.is_shared {
                self.shared.remove(&ticket);
            }
            if kind.has_several {
                self.several.remove(&ticket);
            }
        }
    }
}

impl From<Vec<Waiter>> for Queue {
    fn from(waiters: Vec<Waiter>) -> Self {
        let mut queue = Queue::default();
        for waiter in waiters {
            queue.join(waiter);
        }
        crate::mutant!(WaiterLostOverSnapshot: queue.lose_attached());
        queue
    }
}

impl From<Queue> for Vec<Waiter> {
    fn from(queue: Queue) -> Self {
        queue.iter().cloned().collect()
    }
}

impl Queue {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    pub(crate) fn len(&self) -> usize {
        self.0.as_ref().map_or(0, |queue| queue.by_ticket.len())
    }

    /// How many can be granted: waiters without an attached request are not counted.
    pub(crate) fn waiting(&self) -> usize {
        self.0.as_ref().map_or(0, |queue| queue.attached.len())
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Waiter> {
        let queue = self.0.iter();
        queue.flat_map(|queue| queue.by_ticket.values().map(AsRef::as_ref))
    }

    /// The waiters with a ticket above this one, in order.
    pub(crate) fn after(&self, ticket: u64) -> impl Iterator<Item = &Waiter> {
        let range = (Bound::Excluded(ticket), Bound::Unbounded);
        let queue = self.0.iter();
        queue.flat_map(move |queue| {
            queue
                .by_ticket
                .range(range)
                .map(|(_, waiter)| waiter.as_ref())
        })
    }

    pub(crate) fn of(&self, holder: &Holder) -> Option<&Waiter> {
        let queue = self.0.as_ref()?;
        let waiter = queue.by_ticket.get(queue.tickets.get(holder)?);
        waiter.map(AsRef::as_ref)
    }

    pub(crate) fn at(&self, ticket: u64) -> Option<&Waiter> {
        self.0.as_ref()?.by_ticket.get(&ticket).map(AsRef::as_ref)
    }

    /// The ticket of the first waiter with an attached request.
    pub(crate) fn first_attached(&self) -> Option<u64> {
        self.0.as_ref()?.attached.first().copied()
    }

    /// The number of keys that a waiter with an attached request waits for.
    #[inline]
    pub(super) fn width_of(&self, ticket: u64) -> u32 {
        match &self.0 {
            Some(queue) if queue.several.contains(&ticket) => {
                self.at(ticket).map_or(1, Waiter::width)
            }
            _ => 1,
        }
    }

    /// The ticket of the first waiter for a shared lock that may pass others. With a waiter that wants strict order there
    /// is none, and nobody passes one that waits for several keys.
    pub(super) fn first_shared(&self) -> Option<u64> {
        let queue = self.0.as_ref()?;
        let first = queue.shared.first()?;
        let several = queue.several.first();
        let may_pass = queue.strict == 0 && several.is_none_or(|several| first < several);
        may_pass.then_some(*first)
    }

    /// Whether any waiter has terms.
    pub(super) fn has_terms(&self) -> bool {
        self.0.as_ref().is_some_and(|queue| queue.termed > 0)
    }

    pub(super) fn join(&mut self, waiter: Waiter) {
        Arc::make_mut(self.0.get_or_insert_default()).add(waiter);
    }

    /// Changes a waiter. Its holder and its ticket must stay.
    pub(super) fn change<T>(
        &mut self,
        ticket: u64,
        change: impl FnOnce(&mut Waiter) -> T,
    ) -> Option<T> {
        let queue = self.0.as_mut().map(Arc::make_mut)?;
        let waiter = queue.by_ticket.get_mut(&ticket).map(Arc::make_mut)?;
        let changed = change(waiter);
        let kind = Kind::from(&*waiter);
        let is_attached = !waiter.attached.is_empty();
        queue.attach(ticket, is_attached, kind);
        Some(changed)
    }

    /// Gives the semaphore that they wait for another limit. Waits for more permits than that end. Returns those, with the
    /// ends of their windows before and now.
    pub(super) fn set_limit(&mut self, limit: u32, now_ms: u64) -> Vec<(u64, u64, u64)> {
        let queue = self.0.as_mut().map(Arc::make_mut).into_iter();
        let mut ended = Vec::new();
        for waiter in queue.flat_map(|queue| queue.by_ticket.values_mut()) {
            let waiter = Arc::make_mut(waiter);
            if let Some(terms) = &mut waiter.terms {
                terms.share = terms.share.with_limit(limit);
            }
            if waiter.share().is_above_limit() && !crate::mutant!(WaitAboveLimitKept) {
                let before_ms = waiter.ends_ms();
                waiter.end_now(now_ms);
                ended.push((waiter.ticket, before_ms, waiter.ends_ms()));
            }
        }
        ended
    }

    pub(super) fn remove(&mut self, ticket: u64) -> Option<Waiter> {
        let queue = Arc::make_mut(self.0.as_mut()?);
        let waiter = queue.by_ticket.remove(&ticket)?;
        queue.tickets.remove(&waiter.holder);
        queue.attach(ticket, false, (&*waiter).into());
        queue.termed -= usize::from(waiter.terms.is_some());
        if queue.by_ticket.is_empty() {
            self.0 = None;
        }
        Some(Arc::unwrap_or_clone(waiter))
    }

    #[cfg(evermind_mutants)]
    fn lose_attached(&mut self) {
        if let Some(queue) = self.0.as_mut() {
            let queue = Arc::make_mut(queue);
            queue.attached.clear();
            queue.shared.clear();
            queue.strict = 0;
            queue.several.clear();
        }
    }
}
