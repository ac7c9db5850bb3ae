//! Finds the waits that can never be granted, by the definition in `docs/reference/spec.md`.

use std::collections::BTreeSet;

use evermind_lock::claim::LockMode;
use evermind_lock::names::Key;

use crate::spec::{Model, Party, Wait};

/// A set of waits, by ticket.
pub(super) type Tickets = BTreeSet<u64>;

/// The grants and the waits of a tenant.
pub(super) struct Graph {
    pub(super) grants: Vec<Party>,
    pub(super) waits: Vec<Wait>,
}

impl Graph {
    /// A wait with a key outside `scope` does not count.
    pub(super) fn new(model: &Model, tenant: &str, scope: &str) -> Self {
        let mut waits = model.waits_of(tenant);
        for Wait { party, .. } in &mut waits {
            party.is_live &= party.keys.iter().all(|key| key.as_str().starts_with(scope));
        }
        let grants = model.grants_of(tenant);
        Self { grants, waits }
    }

    fn among<'a>(&'a self, tickets: &'a Tickets) -> impl Iterator<Item = &'a Wait> {
        let waits = self.waits.iter();
        waits.filter(|wait| tickets.contains(&wait.party.number))
    }

    fn holders<'a>(&'a self, key: &'a Key) -> impl Iterator<Item = &'a Party> {
        self.grants.iter().filter(|grant| grant.keys.contains(key))
    }

    /// The waits that a server may report as stuck.
    pub(super) fn maybe_stuck(&self) -> Tickets {
        self.stuck(self.counting(false))
    }

    /// The waits that a server must report as stuck: they do not depend on work that is overdue.
    pub(super) fn surely_stuck(&self) -> Tickets {
        self.stuck(self.counting(true))
    }

    /// The live waits, except those for a lock that their own session holds: another task of the
    /// session may release it.
    fn counting(&self, is_strict: bool) -> Tickets {
        let counts = |wait: &&Wait| {
            let party = &wait.party;
            let mut holders = party.keys.iter().flat_map(|key| self.holders(key));
            let is_own = |grant: &Party| (grant.is_live || is_strict) && same_session(grant, party);
            party.is_live && !(is_strict && wait.is_overdue) && !holders.any(is_own)
        };
        let waits = self.waits.iter().filter(counts);
        waits.map(|wait| wait.party.number).collect()
    }

    /// Graph reduction: lets every wait proceed that can, and returns the others.
    pub(super) fn stuck(&self, mut left: Tickets) -> Tickets {
        loop {
            let blocked = self.among(&left).filter(|w| self.is_blocked(w, &left));
            let blocked: Tickets = blocked.map(|wait| wait.party.number).collect();
            if blocked == left {
                return left;
            }
            left = blocked;
        }
    }

    /// Returns `true` if a wait cannot be granted while the waits `left` last.
    fn is_blocked(&self, wait: &Wait, left: &Tickets) -> bool {
        let is_kept = |grant: &&Party| {
            grant.is_live && self.among(left).any(|w| same_session(grant, &w.party))
        };
        let is_taken = |key: &Key| {
            let mut kept = self.holders(key).filter(is_kept).map(|grant| grant.mode);
            match wait.party.mode {
                LockMode::Exclusive => kept.next().is_some(),
                LockMode::Shared => kept.any(|mode| mode != LockMode::Shared),
                LockMode::Permits { permits, limit } => {
                    let taken: u32 = kept.map(LockMode::permits).sum();
                    taken > 0 && taken + permits > limit
                }
            }
        };
        let is_closed = |key: &Key| {
            let is_ahead = |other: &Wait| other.party.keys.contains(key) && is_behind(wait, other);
            is_taken(key) || self.among(left).any(is_ahead)
        };
        let mut keys = wait.party.keys.iter();
        if wait.party.is_pool {
            keys.all(is_closed)
        } else {
            keys.any(is_closed)
        }
    }

    /// Returns `true` if a wait cannot be granted before `other`, or before its session releases.
    fn waits_for(&self, wait: &Wait, other: &Wait) -> bool {
        let mut holders = wait.party.keys.iter().flat_map(|key| self.holders(key));
        is_behind(wait, other)
            || holders.any(|grant| is_in_the_way(grant, wait) && same_session(grant, &other.party))
    }

    /// The waits among `all` that the wait `from` waits for, directly or not, and `from` itself.
    pub(super) fn reach(&self, from: u64, all: &Tickets) -> Tickets {
        let mut reached = Tickets::from([from]);
        loop {
            let is_next = |w: &&Wait| self.among(&reached).any(|wait| self.waits_for(wait, w));
            let next = self.among(all).filter(is_next).map(|w| w.party.number);
            let next: Tickets = next.collect();
            if next.is_subset(&reached) {
                return reached;
            }
            reached.extend(next);
        }
    }

    /// The strongly connected component of a wait, among `all`.
    pub(super) fn component(&self, ticket: u64, all: &Tickets) -> Tickets {
        let mut component = self.reach(ticket, all);
        component.retain(|other| self.reach(*other, all).contains(&ticket));
        component
    }

    /// The waits among `all` of two sessions that each want an exclusive lock of the other.
    pub(super) fn in_plain_cycles<'a>(
        &'a self,
        all: &'a Tickets,
    ) -> impl Iterator<Item = &'a Party> {
        let wants = move |one: &Party, other: &Party| {
            let mut holders = self.holders(&one.keys[0]);
            is_plain(one) && holders.any(|g| g.is_live && is_plain(g) && same_session(g, other))
        };
        let parties = move || self.among(all).map(|wait| &wait.party);
        parties().filter(move |a| parties().any(|b| wants(a, b) && wants(b, a)))
    }
}

/// Returns `true` for an exclusive grant or wait with one key.
pub(super) fn is_plain(party: &Party) -> bool {
    party.mode == LockMode::Exclusive && party.keys.len() == 1
}

fn same_session(one: &Party, other: &Party) -> bool {
    one.session.is_some() && one.session == other.session
}

/// Returns `true` if a grant of one of a wait's locks can keep it from being granted.
pub(super) fn is_in_the_way(grant: &Party, wait: &Wait) -> bool {
    grant.is_live && (grant.mode != LockMode::Shared || wait.party.mode != LockMode::Shared)
}

/// Returns `true` if `other` is ahead of a wait in some queue, and cannot be overtaken.
pub(super) fn is_behind(wait: &Wait, other: &Wait) -> bool {
    let (own, ahead) = (&wait.party, &other.party);
    ahead.number < own.number
        && own.keys.iter().any(|key| ahead.keys.contains(key))
        && !wait.may_overtake
}
