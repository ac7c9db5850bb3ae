//! The holders and waiters of a tenant, from which deadlocks are derived.

use evermind_lock::claim::LockMode;
use evermind_lock::names::{Holder, Key, Resource};

use crate::records::{OptionsRecord, WaiterRecord};
use crate::spec::Model;
use crate::spec::multi_key::{locks_of, queues_of};

/// A grant or a wait.
#[derive(Debug, Clone)]
#[allow(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct Party {
    /// The fencing token of a grant, or the ticket of a wait.
    pub(crate) number: u64,
    pub(crate) keys: Vec<Key>,
    /// True for a wait that needs only one of its keys.
    pub(crate) is_pool: bool,
    pub(crate) mode: LockMode,
    /// The number in the public name of its session.
    pub(crate) session: Option<u64>,
    pub(crate) owner: Option<String>,
    /// The time since the grant or the start of the wait.
    pub(crate) age_ms: u64,
    /// False if it has expired, was released, or is a wait that is disconnected or suspended.
    pub(crate) is_live: bool,
    pub(crate) is_released: bool,
    pub(crate) is_forced: bool,
}

/// A wait, and the details that decide its turn.
#[derive(Debug, Clone)]
pub(crate) struct Wait {
    pub(crate) party: Party,
    /// True if its client is gone, and the table has not processed that yet.
    pub(crate) is_overdue: bool,
    /// True for a shared request that may join the current holders ahead of its queue.
    pub(crate) may_overtake: bool,
}

impl Model {
    /// Every grant of a tenant.
    pub(crate) fn grants_of(&self, tenant: &str) -> Vec<Party> {
        let mut grants = Vec::new();
        let all = self.holdings.iter();
        for (lock, holding) in all.filter(|(lock, _)| lock.tenant.as_str() == tenant) {
            grants.extend(holding.held.values().map(|held| Party {
                number: held.grant.token,
                age_ms: self.now_ms - held.grant.origin.granted_ms,
                is_live: self.last_ms(held) >= self.now_ms && !held.grant.holder.is_released(),
                ..self.party(lock, &held.grant.holder, &held.terms)
            }));
        }
        grants
    }

    /// Every wait of a tenant.
    pub(crate) fn waits_of(&self, tenant: &str) -> Vec<Wait> {
        let all = self.queues.iter();
        let own = all.filter(|(lock, _)| lock.tenant.as_str() == tenant);
        own.flat_map(|(lock, queue)| queue.values().map(move |waiter| self.wait(lock, waiter)))
            .collect()
    }

    fn wait(&self, lock: &Resource, waiter: &WaiterRecord) -> Wait {
        let ticket = waiter.ticket;
        let is_open =
            (waiter.terms.session).is_none_or(|id| self.unusable_since_ms(id) > self.now_ms);
        let is_active = !waiter.attached.is_empty() && !waiter.is_suspended;
        Wait {
            party: Party {
                number: ticket,
                keys: queues_of(lock, &waiter.terms)
                    .into_iter()
                    .map(|lock| lock.key)
                    .collect(),
                is_pool: waiter.terms.pool.is_some(),
                age_ms: self.now_ms - waiter.joined_ms,
                is_live: is_open && is_active && waiter.ends_ms() >= self.now_ms,
                ..self.party(lock, &waiter.holder, &waiter.terms)
            },
            is_overdue: self.is_overdue(lock, ticket),
            may_overtake: waiter.terms.mode == LockMode::Shared && self.may_join(lock, ticket),
        }
    }

    /// Returns `true` if a shared request may join the holders, whichever request is first in the
    /// queue: see [`Self::next_in_queue`].
    fn may_join(&self, lock: &Resource, ticket: u64) -> bool {
        let connected = self.connected.get(lock).into_iter().flatten();
        let mut others = connected.filter_map(|other| self.waiter_at(lock, *other));
        self.holding(lock).is_some_and(|held| held.admits(ticket))
            && self.fits(lock, LockMode::Shared)
            && !others
                .any(|other| other.fifo || other.ticket < ticket && other.terms.key_count() > 1)
    }

    /// The fields that grants and waits have in common.
    fn party(&self, lock: &Resource, holder: &Holder, terms: &OptionsRecord) -> Party {
        let says = self.descriptions.get(&(lock.clone(), holder.clone()));
        let owner = says.and_then(|says| says.owner.as_ref());
        let session = terms.session.and_then(|id| self.sessions.get(&id));
        Party {
            number: 0,
            is_pool: false,
            keys: (locks_of(lock, terms).into_iter().map(|lock| lock.key)).collect(),
            mode: terms.mode,
            session: session.map(|session| session.number),
            owner: owner.map(|owner| owner.as_str().to_owned()),
            age_ms: 0,
            is_live: false,
            is_released: holder.is_released(),
            is_forced: holder.is_forced(),
        }
    }
}
