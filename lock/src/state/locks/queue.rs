//! The wait queue of one resource.

use std::ops::{Bound, Range};
use std::sync::Arc;

use super::waiter::Waiter;
use crate::claim::LockMode;
use crate::collections::AdaptiveMap;
use crate::names::Holder;

/// The wait queue of one lock. Cloning must be cheap, because the first change of a lock after a
/// snapshot clones it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Queue(Option<Arc<Waiters>>);

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Waiters {
    by_ticket: AdaptiveMap<u64, Arc<Waiter>>,
    /// An index from holder id to queue sequence number (ticket).
    tickets: AdaptiveMap<Holder, u64>,
    /// The queue sequence numbers of the waiters that can be granted: those with a connected client
    /// that are not suspended.
    attached: AdaptiveMap<u64, ()>,
    /// The queue sequence numbers of the suspended waiters with a connected client.
    suspended: AdaptiveMap<u64, ()>,
    /// True if the lock was found frozen when a waiter could have had it. No waiter is granted
    /// through this queue until it is unparked.
    is_parked: bool,
    /// The queue sequence numbers of connected waiters for a shared lock.
    shared: AdaptiveMap<u64, ()>,
    /// The number of connected waiters that require strict FIFO order.
    strict: usize,
    /// The queue sequence numbers of connected multi-key waiters.
    multi_key: AdaptiveMap<u64, ()>,
    /// The number of waiters that request more than a plain exclusive lease on one key.
    with_options: usize,
    /// The number of waiters for which [`Waiter::adds_lease`] is true. Computed from the queue.
    adding_leases: usize,
}

/// The properties of a waiter that determine if it may overtake, or be overtaken, in the queue.
#[derive(Debug, Clone, Copy)]
#[allow(clippy::struct_excessive_bools, reason = "independent properties")]
struct Kind {
    is_shared: bool,
    is_strict: bool,
    is_multi_key: bool,
    is_suspended: bool,
}

impl From<&Waiter> for Kind {
    fn from(waiter: &Waiter) -> Self {
        Self {
            is_shared: waiter.mode() == LockMode::Shared,
            is_strict: waiter.fifo,
            is_multi_key: waiter.granted_keys().is_some(),
            is_suspended: waiter.is_suspended,
        }
    }
}

impl Waiters {
    /// Adds a waiter, replacing any waiter that has the same ticket.
    fn put(&mut self, waiter: Arc<Waiter>) {
        self.attach(
            waiter.ticket,
            !waiter.attached.is_empty(),
            (&*waiter).into(),
        );
        if self.by_ticket.get(&waiter.ticket).is_none() {
            self.with_options += usize::from(waiter.options.is_some());
            self.adding_leases += usize::from(waiter.adds_lease());
            self.tickets.insert(waiter.holder.clone(), waiter.ticket);
        }
        self.by_ticket.insert(waiter.ticket, waiter);
    }

    fn attach(&mut self, ticket: u64, is_connected: bool, kind: Kind) {
        if is_connected && kind.is_suspended {
            self.suspended.insert(ticket, ());
        } else if kind.is_multi_key {
            self.suspended.remove(&ticket);
        }
        let is_attached = is_connected && !kind.is_suspended;
        if is_attached && self.attached.get(&ticket).is_none() {
            self.attached.insert(ticket, ());
            self.strict += usize::from(kind.is_strict);
            if kind.is_shared {
                self.shared.insert(ticket, ());
            }
            if kind.is_multi_key {
                self.multi_key.insert(ticket, ());
            }
        } else if !is_attached && self.attached.remove(&ticket).is_some() {
            self.strict -= usize::from(kind.is_strict);
            if kind.is_shared {
                self.shared.remove(&ticket);
            }
            if kind.is_multi_key {
                self.multi_key.remove(&ticket);
            }
        }
    }
}

impl From<Vec<Waiter>> for Queue {
    fn from(waiters: Vec<Waiter>) -> Self {
        let mut queue = Queue::default();
        for waiter in waiters {
            queue.put(Arc::new(waiter));
        }
        crate::mutant!(WaiterLostOverSnapshot: queue.lose_attached());
        queue
    }
}

impl Queue {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    pub(crate) fn len(&self) -> usize {
        self.0.as_ref().map_or(0, |queue| queue.by_ticket.len())
    }

    /// Returns the number of waiters whose client is still connected.
    pub(crate) fn waiting(&self) -> usize {
        self.0
            .as_ref()
            .map_or(0, |queue| queue.attached.len() + queue.suspended.len())
    }

    #[inline]
    pub(crate) fn is_parked(&self) -> bool {
        self.0.as_ref().is_some_and(|queue| queue.is_parked)
    }

    /// Parks or unparks the queue. Only a stored queue may be parked while it has no waiter: it lacks
    /// the multi-key waiters that other keys lead.
    pub(crate) fn set_parked(&mut self, is_parked: bool) {
        if is_parked != self.is_parked() {
            Arc::make_mut(self.0.get_or_insert_default()).is_parked = is_parked;
        }
    }

    /// Returns `true` if a suspended waiter has a connected client.
    pub(crate) fn has_suspended(&self) -> bool {
        self.0
            .as_ref()
            .is_some_and(|queue| !queue.suspended.is_empty())
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Waiter> {
        self.shared().map(AsRef::as_ref)
    }

    /// Returns the waiters whose ticket (queue sequence number) is above `ticket`, in order.
    pub(crate) fn after(&self, ticket: u64) -> impl Iterator<Item = &Waiter> {
        let queue = self.0.iter();
        let after =
            queue.flat_map(move |queue| queue.by_ticket.iter_from(Bound::Excluded(&ticket)));
        after.map(|(_, waiter)| waiter.as_ref())
    }

    pub(crate) fn of(&self, holder: &Holder) -> Option<&Waiter> {
        let queue = self.0.as_ref()?;
        let waiter = queue.by_ticket.get(queue.tickets.get(holder)?);
        waiter.map(AsRef::as_ref)
    }

    pub(crate) fn at(&self, ticket: u64) -> Option<&Waiter> {
        self.shared_at(ticket).map(AsRef::as_ref)
    }

    /// Returns the queue sequence number (ticket) of the first waiter that has a connected client
    /// and is not suspended.
    pub(crate) fn first_attached(&self) -> Option<u64> {
        Some(*self.0.as_ref()?.attached.first()?.0)
    }

    /// Returns the last connected waiter, or multi-key waiter, whose ticket is below `ticket`.
    pub(crate) fn attached_before(&self, ticket: u64, is_multi_key_only: bool) -> Option<&Waiter> {
        let queue = self.0.as_ref()?;
        let tickets = if is_multi_key_only {
            &queue.multi_key
        } else {
            &queue.attached
        };
        self.at(*tickets.last_below(&ticket)?)
    }

    /// The number of keys that a waiter with a connected client waits for.
    #[inline]
    pub(super) fn key_count_of(&self, ticket: u64) -> u32 {
        match &self.0 {
            Some(queue) if queue.multi_key.get(&ticket).is_some() => {
                self.at(ticket).map_or(1, Waiter::key_count)
            }
            _ => 1,
        }
    }

    /// Returns the ticket of the first shared waiter, if it may overtake earlier waiters.
    pub(super) fn first_shared(&self) -> Option<u64> {
        let (first, ()) = self.0.as_ref()?.shared.first()?;
        self.lets_reader_pass(*first).then_some(*first)
    }

    /// Returns `true` if no connected waiter requires strict FIFO order, and no connected multi-key
    /// waiter is ahead of `ticket`.
    pub(super) fn lets_reader_pass(&self, ticket: u64) -> bool {
        self.0.as_ref().is_none_or(|queue| {
            let multi_key = queue.multi_key.first();
            queue.strict == 0 && multi_key.is_none_or(|(first, ())| ticket < *first)
        })
    }

    pub(crate) fn has_options(&self) -> bool {
        self.0.as_ref().is_some_and(|queue| queue.with_options > 0)
    }

    /// Returns the number of waiters whose grant would add a lease instead of replacing one.
    pub(super) fn adding_leases(&self) -> usize {
        self.0.as_ref().map_or(0, |queue| queue.adding_leases)
    }

    /// Returns the `Arc` of each waiter. A multi-key waiter has the same `Arc` in the queue of each
    /// of its keys.
    pub(super) fn shared(&self) -> impl Iterator<Item = &Arc<Waiter>> {
        let entries = self.0.iter().flat_map(|queue| queue.by_ticket.iter());
        entries.map(|(_, waiter)| waiter)
    }

    pub(super) fn shared_at(&self, ticket: u64) -> Option<&Arc<Waiter>> {
        self.0.as_ref()?.by_ticket.get(&ticket)
    }

    /// Adds a waiter, replacing any waiter that has the same ticket.
    pub(super) fn put(&mut self, waiter: Arc<Waiter>) {
        Arc::make_mut(self.0.get_or_insert_default()).put(waiter);
    }

    /// Modifies a waiter. `change` must not alter the holder or the ticket.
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

    /// Sets a new semaphore limit, and times out the waiters that need more permits than that.
    /// Returns each such waiter's ticket, and the old and the new period of its wait.
    pub(super) fn set_limit(&mut self, limit: u32, now_ms: u64) -> Vec<(u64, [Range<u64>; 2])> {
        let mut ended = Vec::new();
        let Some(queue) = self.0.as_mut().map(Arc::make_mut) else {
            return ended;
        };
        queue.by_ticket.retain(|_, waiter| {
            let waiter = Arc::make_mut(waiter);
            if let Some(options) = &mut waiter.options {
                options.mode = options.mode.with_limit(limit);
            }
            if waiter.mode().is_above_limit() && !crate::mutant!(WaitAboveLimitKept) {
                let before = waiter.joined_ms..waiter.ends_ms();
                waiter.end_now(now_ms);
                ended.push((waiter.ticket, [before, waiter.joined_ms..waiter.ends_ms()]));
            }
            true
        });
        ended
    }

    pub(super) fn remove(&mut self, ticket: u64) -> Option<Arc<Waiter>> {
        let queue = Arc::make_mut(self.0.as_mut()?);
        let waiter = queue.by_ticket.remove(&ticket)?;
        queue.tickets.remove(&waiter.holder);
        queue.attach(ticket, false, (&*waiter).into());
        queue.with_options -= usize::from(waiter.options.is_some());
        queue.adding_leases -= usize::from(waiter.adds_lease());
        if queue.by_ticket.is_empty() {
            self.0 = None;
        }
        Some(waiter)
    }

    #[cfg(evermind_mutants)]
    fn lose_attached(&mut self) {
        if let Some(queue) = self.0.as_mut() {
            let queue = Arc::make_mut(queue);
            queue.attached = AdaptiveMap::default();
            queue.shared = AdaptiveMap::default();
            queue.strict = 0;
            queue.multi_key = AdaptiveMap::default();
        }
    }
}
