//! W1 and W2: checks the log's order and cluster time against real time.
//!
//! An operation's entry was logged after its request was sent, and a reply's entry before the reply
//! was read. Entries are ordered, so each bound also holds for all earlier or later entries.

use super::broken;
use super::replay::Replay;
use crate::check::Check;
use crate::history::clocks::ClockBound;
use crate::history::{History, Moment, Reply};
use crate::rules::describe;
use crate::verdict::Verdict;

const NS_PER_MS: u128 = 1_000_000;

/// For each entry: the first record to return with a reply from this entry or a later one.
pub(super) fn first_return(history: &History, replay: &Replay<'_>) -> Vec<Option<usize>> {
    let mut first: Vec<Option<usize>> = vec![None; replay.now_ms.len()];
    let sooner = |a: Option<usize>, b: Option<usize>| {
        [a, b]
            .into_iter()
            .flatten()
            .min_by_key(|n| history.records[*n].returned)
    };
    for (number, record) in history.records.iter().enumerate() {
        let index = record.log_index.filter(|_| record.reply != Reply::Unknown);
        if let Some(position) = index.and_then(|index| replay.position(index)) {
            first[position] = sooner(first[position], Some(number));
        }
    }
    let mut later = None;
    for slot in first.iter_mut().rev() {
        later = sooner(*slot, later);
        *slot = later;
    }
    first
}

/// For each entry: the latest send time of the requests up to it, a lower bound on its real time.
pub(super) fn last_request(history: &History, replay: &Replay<'_>) -> Vec<Moment> {
    let mut last = Moment::default();
    let requests = requests(history, replay).into_iter();
    requests
        .map(|number| {
            let invoked = number.map(|number| history.records[number].invoked);
            last = last.max(invoked.unwrap_or_default());
            last
        })
        .collect()
}

/// For each entry: the record of its request.
fn requests(history: &History, replay: &Replay<'_>) -> Vec<Option<usize>> {
    let mut requests: Vec<Option<usize>> = vec![None; replay.now_ms.len()];
    for (number, record) in history.records.iter().enumerate() {
        // With several identical requests it is not certain which entry belongs to which.
        let identical = replay.operations_of(record).iter();
        let identical =
            identical.filter(|op| replay.operations.get(op).is_some_and(|l| l.is_of(record)));
        let own = replay.own_index(number).filter(|_| identical.count() == 1);
        if let Some(position) = own.and_then(|own| replay.position(own)) {
            requests[position] = Some(number);
        }
    }
    requests
}

/// W1: no request is sent after a reply from its own entry, or from a later one, was read.
pub(super) fn check_order(history: &History, replay: &Replay<'_>, verdict: &mut Verdict) {
    let first_return = first_return(history, replay);
    for (number, record) in history.records.iter().enumerate() {
        let own = replay.own_index(number);
        let Some(position) = own.and_then(|own| replay.position(own)) else {
            continue;
        };
        if let Some(earlier) = first_return[position].map(|n| &history.records[n])
            && earlier.returned < record.invoked
        {
            let what = format!(
                "entry {} was requested after a reply from entry {} had been read: {}, {}",
                own.unwrap_or_default(),
                earlier.log_index.unwrap_or_default(),
                describe::record(record),
                describe::record(earlier)
            );
            broken(verdict, Check::RealTimeOrder, what);
        }
    }
}

/// W2: between two entries, cluster time advances by no more than the real time that can have
/// passed: from the request of the first to the first return of a reply from the second or a later
/// one.
pub(super) fn check_clock(
    history: &History,
    replay: &Replay<'_>,
    clocks: ClockBound<'_>,
    verdict: &mut Verdict,
) {
    let first_return = first_return(history, replay);
    let requests = requests(history, replay);
    let by_cluster = |position: usize| u128::from(replay.now_ms[position]) * NS_PER_MS * 1000;
    // The offset of cluster time from real time, at the entry where it lags the most.
    let mut least: Option<(i128, usize, usize)> = None;
    for position in 0..replay.now_ms.len() {
        if let Some((behind, from, first)) = least
            && let Some(returned) = first_return[position]
        {
            let answered = &history.records[returned];
            let ahead = signed(by_cluster(position)) - signed(clocks.most(answered.returned));
            if ahead > behind + signed(NS_PER_MS * 1000) {
                let requested = &history.records[first];
                let what = format!(
                    "cluster time advanced by {} ms between entries {} and {}, and at most {:.3} ms had passed: \
                     {}, {}",
                    replay.now_ms[position] - replay.now_ms[from],
                    replay.first_index + from as u64,
                    replay.first_index + position as u64,
                    ms(requested.invoked.0, answered.returned.0),
                    describe::record(requested),
                    describe::record(answered)
                );
                broken(verdict, Check::FullLease, what);
                // Every later pair shows the same jump.
                return;
            }
        }
        if let Some(number) = requests[position].filter(|_| replay.stamped[position]) {
            let invoked = history.records[number].invoked;
            let behind = signed(by_cluster(position)) - signed(clocks.most(invoked));
            if least.is_none_or(|(least, ..)| behind < least) {
                least = Some((behind, position, number));
            }
        }
    }
}

fn signed(value: u128) -> i128 {
    i128::try_from(value).expect("a history is shorter than a million years")
}

#[allow(clippy::cast_precision_loss)]
fn ms(from_ns: u64, to_ns: u64) -> f64 {
    to_ns.saturating_sub(from_ns) as f64 / 1e6
}
