//! P2 and Q for pools: no member is idle while a client could take it, and no wait is overtaken.
//!
//! The rules read only the holders, the waiters and the events, which W3, W5 and E tie to the
//! server's. So they also find a mistake in scheduling that the server and the model share.

use std::collections::BTreeMap;

use evermind_lock::claim::LockMode;
use evermind_lock::lock_event::{LockChange, LockEvent};
use evermind_lock::names::Resource;

use crate::check::Check;
use crate::spec::Model;
use crate::verdict::{Verdict, Violation};

/// A checker that follows the queues of pool members through a log.
#[derive(Debug, Default)]
pub struct PoolRules {
    /// The tickets of the connected pool waiters of each member, after the previous entry.
    waiting: BTreeMap<Resource, Vec<u64>>,
}

impl PoolRules {
    /// Checks the state after the entry `index`, which caused `events`. Must see every entry.
    pub fn check(
        &mut self,
        index: u64,
        model: &Model,
        events: &[LockEvent],
        verdict: &mut Verdict,
    ) {
        let before = std::mem::replace(&mut self.waiting, model.pool_waits());
        for event in events {
            if let Some(ticket) = self.overtaken_by(event, events, &before) {
                let what =
                    format!("entry {index} overtakes the pool of ticket {ticket}: {event:?}");
                verdict
                    .violations
                    .push(Violation::new(Check::QueueOrder, what));
            }
        }
        // T3 bounds the time that a backlog takes.
        if self.waiting.is_empty() || model.is_behind() {
            return;
        }
        for (member, tickets) in &self.waiting {
            if model.holder(member).is_some() {
                continue;
            }
            if model.is_frozen(member) {
                verdict.count_reached("pool waits for a frozen member");
            } else if model.lock(member).is_some() {
                verdict.count_reached("pool waits for a member in its lock delay");
            } else if tickets
                .iter()
                .all(|ticket| is_reserved(model, member, *ticket))
            {
                verdict.count_reached("pool waits for a reserved member");
            } else {
                let what = format!("{member:?} is idle after entry {index}, but {tickets:?} wait");
                verdict
                    .violations
                    .push(Violation::new(Check::IdleMember, what));
            }
        }
    }

    /// Returns an earlier wait for the lock of a grant that was connected before and after it.
    fn overtaken_by(
        &self,
        event: &LockEvent,
        events: &[LockEvent],
        before: &BTreeMap<Resource, Vec<u64>>,
    ) -> Option<u64> {
        let LockChange::Granted(token, granted) = event.change else {
            return None;
        };
        // An admitted waiter goes ahead of the queue. Z checks that it was admitted by right.
        if events
            .iter()
            .any(|other| other.change == LockChange::Admitted(token))
        {
            return None;
        }
        // Waiting readers are granted together.
        if event.mode() == LockMode::Shared && granted.is_some() {
            return None;
        }
        let after = self.waiting.get(&event.resource)?;
        let mut tickets = before.get(&event.resource)?.iter().copied();
        tickets.find(|ticket| after.contains(ticket) && granted.is_none_or(|own| *ticket < own))
    }
}

/// Returns `true` if the first connected waiter of a member needs several keys, and precedes `ticket`.
fn is_reserved(model: &Model, member: &Resource, ticket: u64) -> bool {
    let waits = model.waits_of(member.tenant.as_str());
    let parties = waits.iter().map(|wait| &wait.party);
    parties
        .filter(|party| party.is_live && party.keys.contains(&member.key))
        .min_by_key(|party| party.number)
        .is_some_and(|first| first.number < ticket && first.keys.len() > 1 && !first.is_pool)
}
