//! W0, W3 and W4 for the requests that add, change, remove, list and pass freezes.
//!
//! Each decided change needs an entry of its own with its response, and each entry that succeeded
//! needs a request of its own. A list of freezes in a response matches one state of the reference
//! model between the request and the response.

mod entry;

pub(super) use self::entry::Entry;
use super::broken;
use super::redis::matching::unmatched;
use crate::check::Check;
use crate::freezes::covers_any;
use crate::history::History;
use crate::history::freezes::{FreezeCall, FreezeOp, shown};
use crate::history::inspection::elements;
use crate::rules::describe;
use crate::spec::Model;
use crate::verdict::Verdict;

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

/// Returns `true` unless the response has a list of freezes that differs from this state.
fn has_body(call: &FreezeCall, model: &Model) -> bool {
    let listed = match call.op {
        FreezeOp::Remove { .. } if call.is_confirmed() => elements(&call.body["remaining"]),
        FreezeOp::List => elements(&call.body["freezes"]),
        _ => return true,
    };
    let target = &call.target;
    let mut freezes = model.freezes_of(&call.tenant);
    freezes.retain(|freeze| covers_any(&freeze.target, target.text(), target.is_prefix()));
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
        let what = format!("no entry has this request with this response: {call}");
        broken(verdict, Check::Durability, what);
    }
    let done = (0..entries.len()).filter(|at| entries[*at].is_done());
    for at in unmatched(done, &calls_of) {
        let what = format!("no request that may have succeeded has {:?}", entries[at]);
        broken(verdict, Check::ExactlyOnce, what);
    }
}
