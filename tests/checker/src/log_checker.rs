//! The log checker: takes the committed log as the order of all operations, and checks every reply
//! and every replica against it. Takes O(n log n) in the length of the log and of the history.

mod acceptances;
mod answers;
mod coverage;
mod deadlocks;
mod events;
mod exactly_once;
mod expected_reply;
mod freezes;
mod latency;
mod live_tables;
mod logged;
mod messages;
mod queue_order;
mod queued;
mod reads;
mod real_time;
mod redis;
mod replay;
mod replicas;
mod sessions;

use std::collections::BTreeMap;

use evermind_lock::command::{LicenceId, NodeId};

use self::acceptances::Acceptances;
use self::events::Snapshots;
use crate::check::Check;
use crate::committed::Committed;
use crate::health::Health;
use crate::history::clocks::ClockBound;
use crate::history::{History, Record, Reply};
use crate::stored::TableState;
use crate::verdict::{Verdict, Violation};

pub use coverage::names::coverage_names;
pub use coverage::situations::{SITUATIONS, situations};
pub use live_tables::LiveView;

/// The state of the nodes during and after a run. A part that is missing is not checked.
#[derive(Debug, Clone, Default)]
pub struct FinalState {
    /// The stored table of each node, at the end of the committed log.
    pub tables: BTreeMap<NodeId, TableState>,
    /// The attempts of each licence in its current period, as each node reports them.
    pub used: BTreeMap<NodeId, BTreeMap<LicenceId, u64>>,
    /// Tables that running nodes returned.
    pub live: Vec<LiveView>,
    /// The periods without faults.
    pub health: Option<Health>,
}

/// Checks a history against the committed log: W0 to W5, A0 to A2, Q, P2, Z, C, L, E, LH and DL,
/// and in healthy periods A3, T2, T3 and T5.
///
/// Every request must be recorded, including requests without a reply. The log must extend past the
/// last request.
pub fn check_log(
    history: &History,
    committed: &Committed,
    clocks: ClockBound<'_>,
    end: &FinalState,
) -> Verdict {
    let mut verdict = Verdict {
        operations: history.records.len() as u64,
        ambiguous: history.records.iter().filter(is_ambiguous).count() as u64,
        ..Verdict::default()
    };
    let mut snapshots = Snapshots::new(history);
    let mut acceptances = Acceptances::new(history);
    let mut freezes = freezes::Responses::new(history);
    let replay = replay::run(history, committed, &mut verdict, |at, replay| {
        snapshots.look(at.log_index, &replay.model);
        freezes.look(at.log_index, &replay.model);
        acceptances.look(at.log_index, at.term, &replay.model, &replay.names);
    });
    exactly_once::check_unknown(history, &replay, &mut verdict);
    sessions::check(history, &replay, &mut verdict);
    exactly_once::check_stale(history, &replay, &mut verdict);
    exactly_once::check_released_grants(history, &replay, &mut verdict);
    real_time::check_order(history, &replay, &mut verdict);
    real_time::check_clock(history, &replay, clocks, &mut verdict);
    redis::check(history, &replay.conditionals, &mut verdict);
    freezes.check(history, &replay.freeze_changes, &mut verdict);
    queue_order::check(history, &replay, &mut verdict);
    queued::check(history, &replay, &mut verdict);
    acceptances.check(history, &replay, end.health.as_ref(), &mut verdict);
    reads::check(history, committed, &replay, &acceptances, &mut verdict);
    replicas::check(committed, &replay, end, &mut verdict);
    live_tables::check(committed, &end.live, &mut verdict);
    events::check(history, &replay, &snapshots, &mut verdict);
    events::lock_history::check(history, &replay.events, &mut verdict);
    deadlocks::check(history, committed, &mut verdict);
    if let Some(health) = &end.health {
        latency::check(history, &replay, health, &mut verdict);
    }
    verdict.reach(replay.coverage.with_clients(history, clocks));
    verdict
}

#[allow(clippy::trivially_copy_pass_by_ref)]
fn is_ambiguous(record: &&Record) -> bool {
    record.reply == Reply::Unknown && !record.op.is_read()
}

fn broken(verdict: &mut Verdict, check: Check, what: impl Into<String>) {
    verdict.violations.push(Violation::new(check, what));
}
