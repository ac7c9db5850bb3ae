//! A3: the time from an acceptance to the timestamp of its entry, both by the leader's clock.

use std::collections::BTreeSet;

use super::Acceptances;
use crate::check::Check;
use crate::health::{Health, later};
use crate::log_checker::broken;
use crate::log_checker::logged::LoggedOp;
use crate::log_checker::replay::Replay;
use crate::verdict::Verdict;

const HOLD_MS_MAX: u64 = 2;

/// With this many entries in flight, a leader delays every operation to form a batch.
const BUSY_ENTRIES: u64 = 24;

/// A read ends a hold and leaves no entry, so one release that was not held proves nothing. This
/// many, and none that was held, are no coincidence.
const UNHELD_MAX: usize = 50;

pub(super) fn check(
    acceptances: &Acceptances<'_>,
    replay: &Replay<'_>,
    health: &Health,
    verdict: &mut Verdict,
) {
    // Acquires and extends end a hold. Another release may have been accepted too.
    let commands: BTreeSet<usize> = (replay.operations.values())
        .filter(|logged| logged.op != LoggedOp::Release)
        .filter_map(|logged| replay.position(logged.index))
        .collect();
    let mut unheld_at_ms = BTreeSet::new();
    let mut is_any_held = false;
    for accepted in acceptances.iter() {
        let (from, until) = (
            accepted.record.invoked,
            later(accepted.at.seen, health.answers_ms),
        );
        let is_healthy = health
            .periods
            .iter()
            .any(|p| p.from <= from && until <= p.until);
        let Some(position) = accepted.position(replay).filter(|_| is_healthy) else {
            continue;
        };
        if replay.first_index + position as u64 > accepted.at.index + BUSY_ENTRIES {
            continue;
        }
        let delay_ms = |at: usize| replay.now_ms[at].saturating_sub(accepted.at.cluster_ms);
        let held_ms = delay_ms(position);
        let allowed_ms = if accepted.has_waiter { 0 } else { HOLD_MS_MAX };
        let previous = commands.range(..position).next_back();
        if held_ms > allowed_ms + health.stall_ms {
            let why = format!("the release was held for {held_ms} ms instead of {allowed_ms}");
            accepted.report(Check::AcceptedHold, &why, verdict);
        } else if previous.is_some_and(|previous| delay_ms(*previous) > health.stall_ms) {
            let why = "the release was held while another operation was proposed";
            accepted.report(Check::AcceptedHold, why, verdict);
        }
        is_any_held |= held_ms > 0;
        if held_ms == 0 && !accepted.has_waiter {
            unheld_at_ms.insert(accepted.at.cluster_ms);
        }
        let is_shared = commands.contains(&(position + 1)) && delay_ms(position + 1) == held_ms;
        if is_shared && (1..HOLD_MS_MAX).contains(&held_ms) {
            verdict.count_reached("accepted release held until the next operation");
        }
    }
    if health.stall_ms == 0 && !is_any_held && unheld_at_ms.len() >= UNHELD_MAX {
        let count = unheld_at_ms.len();
        let what = format!("none of {count} accepted releases waited for the next operation");
        broken(verdict, Check::AcceptedHold, what);
    }
}
