//! The periods in which locks were frozen, as far as the responses to their clients show.

use super::{FreezeCall, FreezeOp};
use crate::history::clocks::ClockBound;
use crate::history::{History, Moment};

const NEVER: Moment = Moment(u64::MAX);

/// A period of the freeze that one request has added or replaced.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Period<'a> {
    pub(crate) add: &'a FreezeCall,
    pub(crate) from: Moment,
    pub(crate) until: Moment,
}

impl Period<'_> {
    /// Returns `true` if the freeze covers a lock at any time between two moments.
    pub(crate) fn touches(&self, lock: &str, (from, until): (Moment, Moment)) -> bool {
        self.from <= until && from <= self.until && self.add.covers(lock)
    }
}

/// The requests for the same target as `call`, including `call`.
fn same_target<'a>(
    history: &'a History,
    call: &'a FreezeCall,
) -> impl Iterator<Item = &'a FreezeCall> {
    let all = history.freezes.iter();
    all.filter(move |other| other.tenant == call.tenant && other.target == call.target)
}

/// The periods in which a freeze was certainly in force, in the order of their starts: from its
/// confirmation until it can have expired, or been removed or shortened.
pub(crate) fn certain<'a>(history: &'a History, clocks: ClockBound<'_>) -> Vec<Period<'a>> {
    let mut periods = Vec::new();
    for add in history.freezes.iter().filter(|call| call.is_confirmed()) {
        let FreezeOp::Add { duration_ms, .. } = add.op else {
            continue;
        };
        let may_follow = |other: &&FreezeCall| {
            other.is_unknown() || other.is_confirmed() && other.returned >= add.invoked
        };
        let others = same_target(history, add).filter(may_follow);
        let ends = others.map(|other| match other.op {
            FreezeOp::Remove => other.invoked,
            FreezeOp::Add {
                duration_ms,
                replaces: true,
                ..
            } => clocks.deadline(other.invoked, duration_ms),
            FreezeOp::Add { .. } | FreezeOp::List => NEVER,
        });
        periods.push(Period {
            add,
            from: add.returned,
            until: ends.fold(clocks.deadline(add.invoked, duration_ms), Ord::min),
        });
    }
    periods.sort_by_key(|period| period.from);
    periods
}

/// The periods in which a freeze may have been in force: from its request until the response to a
/// later removal. Its duration gives no bound, because cluster time can stand still.
pub(crate) fn possible(history: &History) -> Vec<Period<'_>> {
    let mut periods = Vec::new();
    for add in &history.freezes {
        if !matches!(add.op, FreezeOp::Add { .. }) || !(add.is_confirmed() || add.is_unknown()) {
            continue;
        }
        let ends_it = |other: &&FreezeCall| {
            let is_later = add.is_confirmed() && other.invoked > add.returned;
            is_later && other.op == FreezeOp::Remove && other.is_decided()
        };
        let removals = same_target(history, add).filter(ends_it);
        periods.push(Period {
            add,
            from: add.invoked,
            until: removals.map(|other| other.returned).min().unwrap_or(NEVER),
        });
    }
    periods
}

/// Returns `true` if the [`certain`] periods cover a lock without a gap between two moments.
pub(crate) fn is_frozen(
    certain: &[Period<'_>],
    lock: &str,
    (from, until): (Moment, Moment),
) -> bool {
    let mut reached = from;
    for period in certain {
        if period.from < reached && reached < period.until && period.add.covers(lock) {
            reached = period.until;
        }
    }
    reached > until.max(from)
}
