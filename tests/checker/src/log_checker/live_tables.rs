//! W5 for running nodes: compares the tables that they return with the reference model at their
//! applied index. A stored table alone would not reveal an error in memory.

use std::collections::BTreeMap;

use evermind_lock::command::{KeyId, LicenceId, NodeId};
use evermind_lock::names::{Key, Resource};

use super::broken;
use crate::check::Check;
use crate::committed::Committed;
use crate::history::LockView;
use crate::spec::Model;
use crate::verdict::Verdict;

/// A running node's lock table: a local read, between two readings of its applied index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LiveView {
    /// The node that was read.
    pub node: NodeId,
    /// The node's applied index before the read.
    pub from: u64,
    /// The node's applied index after the read.
    pub until: u64,
    /// The API key used for the read. Only the locks of its tenant are returned.
    pub caller: KeyId,
    /// The held locks, by key.
    pub held: BTreeMap<String, LockView>,
    /// The last key returned, if the listing was truncated.
    pub through: Option<String>,
    /// The attempts used by each licence in its current period, if they were read.
    pub used: Option<BTreeMap<LicenceId, u64>>,
}

impl LiveView {
    /// The id of the API key in the nodes' configuration, which is created first.
    pub const FIRST_KEY: KeyId = KeyId(1);

    /// Converts a licence's public number to its id.
    pub const fn licence(number: u64) -> LicenceId {
        LicenceId(number)
    }
}

/// A view that has not matched any state yet, and the last difference.
struct Open<'a> {
    view: &'a LiveView,
    difference: String,
}

/// Replays the log again. Each view must match a state between its two applied indexes.
pub(super) fn check(committed: &Committed, live: &[LiveView], verdict: &mut Verdict) {
    verdict.live_views += live.len() as u64;
    let mut coming: Vec<&LiveView> = live.iter().collect();
    coming.sort_by_key(|view| view.from);
    let mut coming = coming.into_iter().peekable();
    let mut open: Vec<Open<'_>> = Vec::new();
    let mut model = committed.model();
    let first = committed.first_index();
    // A node that has applied nothing reports index 0, like one that has applied entry 0.
    let mut step = |model: &Model, index: u64, verdict: &mut Verdict| {
        while let Some(view) = coming.next_if(|view| view.from <= index) {
            let difference = String::new();
            open.push(Open { view, difference });
        }
        open.retain_mut(|open| match difference(open.view, model) {
            None => false,
            Some(difference) if open.view.until <= index => {
                report(open.view, &difference, verdict);
                false
            }
            Some(difference) => {
                open.difference = difference;
                true
            }
        });
    };
    if first > 0 {
        step(&model, 0, verdict);
    }
    for entry in committed.iter() {
        model.apply(entry.at, entry.command);
        step(&model, entry.at.log_index, verdict);
    }
    for open in open {
        report(open.view, &open.difference, verdict);
    }
    for view in coming {
        report(view, "the committed log ends before that", verdict);
    }
}

fn report(view: &LiveView, difference: &str, verdict: &mut Verdict) {
    let what = format!(
        "node {} returned a table that matches no state between entries {} and {}: {difference}",
        view.node, view.from, view.until
    );
    broken(verdict, Check::ReplicaAgreement, what);
}

fn difference(view: &LiveView, model: &Model) -> Option<String> {
    let tenant = match model.tenant_of(view.caller) {
        Ok(tenant) => tenant,
        Err(refusal) => return Some(format!("its API key is refused: {refusal:?}")),
    };
    let modelled = |key: &str| {
        let (tenant, key) = (tenant.clone(), Key::new(key).ok()?);
        let lock = model.lock(&Resource { tenant, key })?;
        Some(LockView {
            token: lock.token,
            expires_in_ms: lock.expires_in_ms(model.now_ms()),
            waiting: lock.waiting,
            fifo: lock.fifo,
        })
    };
    let differs = |key: &str| {
        let (theirs, ours) = (view.held.get(key).copied(), modelled(key));
        (theirs != ours).then(|| format!("{key:?} is {theirs:?}, not {ours:?}"))
    };
    // Most states differ in the first lock already, so they need no listing of the model.
    if let Some(difference) = view.held.keys().find_map(|key| differs(key)) {
        return Some(difference);
    }
    let is_listed = |key: &str| view.through.as_deref().is_none_or(|last| key <= last);
    let held = model.held_locks().into_keys();
    let mut own = held.filter(|lock| lock.tenant == tenant && is_listed(lock.key.as_str()));
    if let Some(difference) = own.find_map(|lock| differs(lock.key.as_str())) {
        return Some(difference);
    }
    let used = view.used.as_ref()?;
    let counted = model.used();
    (*used != counted).then(|| format!("the attempts are {used:?}, not {counted:?}"))
}
