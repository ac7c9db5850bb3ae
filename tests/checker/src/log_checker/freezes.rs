//! W0, W3 and W4 for the requests that add, remove and list freezes.
//!
//! Each decided change needs an entry of its own with its outcome, and each entry that changed a
//! freeze needs a request of its own. The freezes in a response match one state of the reference
//! model between the request and the response.

use evermind_lock::command::Action;
use evermind_lock::freeze::FreezeTarget;
use evermind_lock::names::{Owner, TenantId};
use evermind_lock::outcome::{Outcome, Refusal};
use serde_json::Value;

use super::broken;
use super::redis::matching::unmatched;
use crate::check::Check;
use crate::freezes::covers_any;
use crate::history::History;
use crate::history::freezes::{FreezeCall, FreezeOp, OWNER, shown};
use crate::history::inspection::elements;
use crate::rules::describe;
use crate::spec::Model;
use crate::verdict::Verdict;

/// A change of a freeze that the reference model has decided, at its first entry.
#[derive(Debug)]
pub(super) struct Entry {
    index: u64,
    tenant: TenantId,
    target: FreezeTarget,
    op: FreezeOp,
    is_done: bool,
}

impl Entry {
    /// Returns `None` for other actions, and for a refusal that does not depend on the freezes.
    pub(super) fn of(
        index: u64,
        action: &Action,
        outcome: &Outcome,
        model: &Model,
    ) -> Option<Self> {
        let is_done = match outcome {
            Outcome::Done => true,
            Outcome::Refused(Refusal::AlreadyFrozen | Refusal::FreezeNotFound) => false,
            _ => return None,
        };
        let (caller, id, op) = match action {
            Action::AddFreeze(add) if add.owner.as_ref().map(Owner::as_str) == Some(OWNER) => {
                let op = FreezeOp::Add {
                    reason: add.reason.as_str().to_owned(),
                    duration_ms: add.duration_ms,
                    replaces: add.replaces,
                };
                (add.caller, &add.id, op)
            }
            Action::RemoveFreeze(remove) => (remove.caller, &remove.id, FreezeOp::Remove),
            _ => return None,
        };
        Some(Self {
            index,
            tenant: match caller {
                Some(key) => model.tenant_of(key).ok()?,
                None => id.tenant.clone(),
            },
            target: id.target.clone(),
            op,
            is_done,
        })
    }

    fn fits(&self, call: &FreezeCall) -> bool {
        let (before, after) = call.applied;
        let has_outcome = call.is_decided() && call.is_confirmed() == self.is_done;
        self.tenant.as_str() == call.tenant
            && (&self.target, &self.op) == (&call.target, &call.op)
            && self.index > before
            && (call.is_unknown() || has_outcome && self.index <= after)
    }
}

/// The decided requests whose responses have matched no state so far.
pub(super) struct Responses<'a>(Vec<&'a FreezeCall>);

impl<'a> Responses<'a> {
    pub(super) fn new(history: &'a History) -> Self {
        let calls = history.freezes.iter();
        Self(calls.filter(|call| call.is_decided()).collect())
    }

    /// Compares the responses with the model after entry `index`.
    pub(super) fn look(&mut self, index: u64, model: &Model) {
        self.0.retain(|call| {
            let (before, after) = call.applied;
            !((before..=after).contains(&index) && has_body(call, model))
        });
    }

    pub(super) fn check(self, history: &History, entries: &[Entry], verdict: &mut Verdict) {
        for call in self.0 {
            let what = format!("the body matches no state: {}", describe::freeze_call(call));
            broken(verdict, Check::SpecifiedResult, what);
        }
        check_entries(&history.freezes, entries, verdict);
    }
}

/// Returns `true` if the body of a decided request shows the freezes of this state.
fn has_body(call: &FreezeCall, model: &Model) -> bool {
    let (target, body) = (&call.target, &call.body);
    let mut freezes = model.freezes_of(&call.tenant);
    freezes.retain(|freeze| covers_any(&freeze.target, target.text(), target.is_prefix()));
    let listed = match call.op {
        FreezeOp::Add { .. } if call.is_confirmed() => return call.is_shown_as(body),
        FreezeOp::Add { .. } => {
            let own = freezes.iter().find(|freeze| freeze.target == *target);
            return body["freeze"] == own.map_or(Value::Null, shown);
        }
        FreezeOp::Remove => elements(&body["remaining"]),
        FreezeOp::List => elements(&body["freezes"]),
    };
    listed.len() == freezes.len() && freezes.iter().all(|freeze| listed.contains(&shown(freeze)))
}

fn check_entries(calls: &[FreezeCall], entries: &[Entry], verdict: &mut Verdict) {
    let mut entries_of = vec![Vec::new(); calls.len()];
    let mut calls_of = vec![Vec::new(); entries.len()];
    for (number, call) in calls.iter().enumerate() {
        for (at, _) in entries.iter().enumerate().filter(|(_, e)| e.fits(call)) {
            entries_of[number].push(at);
            calls_of[at].push(number);
        }
    }
    let is_change = |call: &FreezeCall| call.op != FreezeOp::List && call.is_decided();
    let changes = (0..calls.len()).filter(|number| is_change(&calls[*number]));
    for number in unmatched(changes, &entries_of) {
        let call = describe::freeze_call(&calls[number]);
        let what = format!("no entry has this request with this outcome: {call}");
        broken(verdict, Check::Durability, what);
    }
    let done = (0..entries.len()).filter(|at| entries[*at].is_done);
    for at in unmatched(done, &calls_of) {
        let what = format!("no request that may have succeeded has {:?}", entries[at]);
        broken(verdict, Check::ExactlyOnce, what);
    }
}
