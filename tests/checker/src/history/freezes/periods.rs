//! The periods in which locks were frozen, as far as the responses to their clients show.

use serde_json::Value;

use super::{FreezeCall, FreezeOp, OWNER, fields};
use crate::history::clocks::ClockBound;
use crate::history::{History, Moment, NO_EXPIRY};

const NEVER: Moment = Moment(u64::MAX);

/// A period of the freeze that one request has added, or given a new end.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Period<'a> {
    pub(crate) call: &'a FreezeCall,
    pub(crate) from: Moment,
    pub(crate) until: Moment,
}

impl Period<'_> {
    /// Returns `true` if the freeze covers a lock at any time between two moments.
    pub(crate) fn touches(&self, lock: &str, (from, until): (Moment, Moment)) -> bool {
        self.from <= until && from <= self.until && self.call.covers(lock)
    }

    /// Returns `true` if `shown` describes this freeze at any age, with a reason and an end that
    /// were requested by the time `seen`.
    pub(crate) fn is_shown_as(&self, history: &History, shown: &Value, seen: Moment) -> bool {
        let requested = || {
            same_freeze(history, self.call)
                .filter(|call| call.may_succeed() && call.invoked <= seen)
                .map(|call| &call.op)
        };
        let id = self.call.op.id().unwrap_or_default();
        let reason = shown["reason"].as_str().unwrap_or_default();
        let age_ms = shown["frozenFor"].as_u64().unwrap_or_default();
        let left_ms = shown["expiresIn"].as_u64().unwrap_or(NO_EXPIRY);
        let allows_end = |duration_ms| match duration_ms {
            NO_EXPIRY => left_ms == NO_EXPIRY,
            _ => left_ms <= duration_ms,
        };
        *shown
            == fields(
                id,
                &self.call.target,
                reason,
                Some(OWNER),
                (age_ms, left_ms),
            )
            && requested().any(|op| op.reason() == Some(reason))
            && requested()
                .filter_map(FreezeOp::duration_ms)
                .any(allows_end)
    }
}

/// The requests with the same id as `call`, including `call`.
fn same_freeze<'a>(
    history: &'a History,
    call: &'a FreezeCall,
) -> impl Iterator<Item = &'a FreezeCall> {
    let all = history.freezes.iter();
    all.filter(move |other| other.op.id() == call.op.id() && other.tenant == call.tenant)
}

fn is_addition(call: &FreezeCall) -> bool {
    matches!(call.op, FreezeOp::Add { .. })
}

/// The periods in which a freeze was certainly in force, in the order of their starts: from its
/// confirmation until it can have expired, or been removed or shortened.
pub(crate) fn certain<'a>(history: &'a History, clocks: ClockBound<'_>) -> Vec<Period<'a>> {
    let sets_end = |call: &&FreezeCall| call.is_confirmed() && call.op.duration_ms().is_some();
    let mut periods = Vec::new();
    for call in history.freezes.iter().filter(sets_end) {
        // A change overrides every earlier end. An addition may be a repetition, which does not.
        let is_overridden = |other: &FreezeCall| {
            let is_earlier = other.is_confirmed() && other.returned < call.invoked;
            !is_addition(call) && (is_addition(other) || is_earlier)
        };
        let ends = same_freeze(history, call)
            .filter(|other| other.may_succeed() && !is_overridden(other))
            .filter_map(|other| match &other.op {
                FreezeOp::Remove { .. } => Some(other.invoked),
                op => Some(clocks.deadline(other.invoked, op.duration_ms()?)),
            });
        periods.push(Period {
            call,
            from: call.returned,
            until: ends.fold(NEVER, Ord::min),
        });
    }
    periods.sort_by_key(|period| period.from);
    periods
}

/// The periods in which a freeze may have been in force: from its request until a response says that
/// it has ended, because no late copy revives it. Its duration gives no bound, because cluster time
/// can stand still.
pub(crate) fn possible(history: &History) -> Vec<Period<'_>> {
    let says_ended = |call: &&FreezeCall| match call.op {
        FreezeOp::Remove { .. } => call.is_confirmed(),
        _ => call.body["code"] == "freeze_ended",
    };
    let mut periods = Vec::new();
    for call in &history.freezes {
        if is_addition(call) && call.may_succeed() {
            let ends = same_freeze(history, call).filter(says_ended);
            periods.push(Period {
                call,
                from: call.invoked,
                until: ends.map(|other| other.returned).fold(NEVER, Ord::min),
            });
        }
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
        if period.from < reached && reached < period.until && period.call.covers(lock) {
            reached = period.until;
        }
    }
    reached > until.max(from)
}
