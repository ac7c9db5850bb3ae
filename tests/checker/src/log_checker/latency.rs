//! T2, T3 and T5: the latency of notifications in healthy periods.
//!
//! Without faults, cluster time and the history's clock advance at a constant offset. A period's
//! requests and replies bound that offset, so that cluster time can be converted to the history's
//! clock to within a few milliseconds.

use evermind_lock::command::OpId;

use super::broken;
use super::logged::Logged;
use super::queued::KEPT_MS;
use super::real_time::{first_return, last_request};
use super::replay::Replay;
use crate::check::Check;
use crate::health::{Health, HealthyPeriod, later};
use crate::history::{History, Moment, NoReply, Record};
use crate::rules::describe;
use crate::verdict::Verdict;

const NS_PER_MS: i128 = 1_000_000;

/// The time for which a node still answers a new request after its client's FIN, in ms. A request
/// is new for this long, too.
const HALF_CLOSE_GRACE_MS: u64 = 100;

/// Bounds on the history's clock minus cluster time, in ns, and the log entries of one period.
#[derive(Debug, Clone, Copy)]
struct Offset {
    least: i128,
    most: i128,
    first: usize,
    last: usize,
}

impl Offset {
    /// `None` if nothing was requested and answered in the period.
    fn of(
        period: &HealthyPeriod,
        history: &History,
        replay: &Replay<'_>,
        first_return: &[Option<usize>],
        last_request: &[Moment],
    ) -> Option<Self> {
        let (mut lowest, mut highest) = (None::<i128>, None::<i128>);
        let mut positions = None;
        for (position, cluster_ms) in replay.now_ms.iter().enumerate() {
            let returned = first_return[position].map(|number| history.records[number].returned);
            let (requested, Some(returned)) = (last_request[position], returned) else {
                continue;
            };
            if requested < period.from || returned > period.until || !replay.stamped[position] {
                continue;
            }
            let cluster_ns = i128::from(*cluster_ms) * NS_PER_MS;
            // The entry got its time after the request was sent, and before the reply was read.
            let low = i128::from(requested.0) - cluster_ns - NS_PER_MS;
            let high = i128::from(returned.0) - cluster_ns;
            lowest = Some(lowest.map_or(low, |lowest| lowest.max(low)));
            highest = Some(highest.map_or(high, |highest| highest.min(high)));
            let (from, _) = positions.unwrap_or((position, position));
            positions = Some((from, position));
        }
        let (first, last) = positions?;
        Some(Self {
            least: lowest?,
            most: highest?,
            first,
            last,
        })
    }

    /// The latest moment that can correspond to `cluster_ms`, which is truncated to whole ms.
    fn latest(self, cluster_ms: u64) -> Moment {
        let ns = self.most + (i128::from(cluster_ms) + 1) * NS_PER_MS;
        Moment(u64::try_from(ns).unwrap_or_default())
    }

    /// The latest cluster time that can correspond to `at`.
    fn latest_ms(self, at: Moment) -> u64 {
        let ms = (i128::from(at.0) - self.least).div_euclid(NS_PER_MS) + 1;
        u64::try_from(ms).unwrap_or_default()
    }

    /// The earliest cluster time that can correspond to `at`.
    fn earliest_ms(self, at: Moment) -> u64 {
        let ms = (i128::from(at.0) - self.most).div_euclid(NS_PER_MS) - 1;
        u64::try_from(ms).unwrap_or_default()
    }
}

pub(super) fn check(
    history: &History,
    replay: &Replay<'_>,
    health: &Health,
    verdict: &mut Verdict,
) {
    let first_return = first_return(history, replay);
    let last_request = last_request(history, replay);
    for period in &health.periods {
        let offset = Offset::of(period, history, replay, &first_return, &last_request);
        if let Some(offset) = offset {
            let checks = Checks {
                period,
                offset,
                history,
                replay,
                health,
            };
            checks.notified(verdict);
            checks.disconnected(verdict);
            checks.detached(verdict);
            checks.dropped(verdict);
        }
    }
}

struct Checks<'a> {
    period: &'a HealthyPeriod,
    offset: Offset,
    history: &'a History,
    replay: &'a Replay<'a>,
    health: &'a Health,
}

impl Checks<'_> {
    /// Returns `true` if no fault has affected the request's connection, or its batch.
    fn is_unharmed(&self, record: &Record) -> bool {
        // The response to a batch also waits for its other operations, which a fault may have delayed.
        let since = if record.details.is_batched {
            self.period.from
        } else {
            self.period.clear
        };
        record.invoked >= since && record.details.connected >= self.period.clear
    }

    /// T2 and T3: waiting clients are notified in time.
    fn notified(&self, verdict: &mut Verdict) {
        let ms = |position: usize| self.replay.now_ms[position];
        for ending in &self.replay.endings {
            let within_ms = self.health.notifies_within_ms(ending.overdue);
            let due = self.offset.latest(ending.due_ms);
            let by = later(due, within_ms);
            let position = self.replay.position(ending.index).unwrap_or(usize::MAX);
            // An entry after the period counts only if the period's last entry was already too
            // late.
            let counts = ending.due_ms >= ms(self.offset.first)
                && (position <= self.offset.last
                    || ending.due_ms + within_ms < ms(self.offset.last));
            if !counts || by > self.period.until {
                continue;
            }
            let logged = self.replay.operations.get(&ending.operation);
            let record = logged
                .and_then(|logged| logged.claimed_by)
                .map(|n| &self.history.records[n]);
            let Some(record) = record.filter(|r| self.is_unharmed(r) && r.returned > by) else {
                continue;
            };
            let check = if ending.is_grant {
                Check::GrantLatency
            } else {
                Check::ExpiryLatency
            };
            let what = format!(
                "notified {} ms late, by entry {} (due at cluster time {} ms, behind {} items): {}",
                (record.returned.0 - due.0) / 1_000_000,
                ending.index,
                ending.due_ms,
                ending.overdue,
                describe::record(record)
            );
            broken(verdict, check, what);
        }
    }

    /// The time in which the wait or grant of a departed client must end, in ms. A batch may have
    /// replied `queued`, and the node then keeps the position for a repeat.
    fn leaves_ms(&self, record: &Record) -> u64 {
        self.health.leaves_ms + KEPT_MS * u64::from(record.details.is_batched)
    }

    /// Returns `true` if the client disconnected, or never repeated an acquire that was queued.
    fn has_departed(&self, record: &Record) -> bool {
        match record.details.no_reply {
            Some(NoReply::Disconnected | NoReply::Unwritten) => true,
            Some(NoReply::Queued) => {
                let operations = self.replay.operations_of(record).iter();
                let own = operations.filter(|id| self.replay.operations[id].is_of(record));
                own.count() == 1
            }
            _ => false,
        }
    }

    /// T5: a client that has departed neither waits nor holds the lock.
    fn disconnected(&self, verdict: &mut Verdict) {
        for record in &self.history.records {
            let by = later(record.returned, self.leaves_ms(record));
            if !self.has_departed(record)
                || record.returned < self.period.from
                || by > self.period.until
                || record.details.connected < self.period.quiet
            {
                continue;
            }
            let mut own = self.replay.operations_of(record).iter().filter(|id| {
                let logged = &self.replay.operations[id];
                id.node == record.node && logged.claimed_by.is_none() && logged.is_of(record)
            });
            // With several identical requests, operations cannot be matched to requests.
            let (Some(operation), None) = (own.next(), own.next()) else {
                continue;
            };
            let identical = self.history.records.iter().filter(|other| {
                other.uuid == record.uuid && other.node == record.node && other.op == record.op
            });
            if identical.count() > 1 {
                continue;
            }
            if let Some(why) = self.remains(&self.replay.operations[operation], record) {
                let what = format!(
                    "{why} {} ms after its client departed: {}",
                    self.leaves_ms(record),
                    describe::record(record)
                );
                broken(verdict, Check::DisconnectLatency, what);
            }
        }
    }

    /// Describes the wait or grant that a disconnected acquire still has after its time limit.
    fn remains(&self, logged: &Logged, record: &Record) -> Option<&'static str> {
        let by = later(record.returned, self.leaves_ms(record));
        let by_ms = self.offset.latest_ms(by);
        if !logged.is_acquire() || logged.given_up_ms.is_some_and(|ms| ms <= by_ms) {
            return None;
        }
        match logged.ended_ms {
            Some(ended_ms) if logged.took_effect => {
                // Its reply may have been sent before the disconnect arrived.
                let is_new = record.returned < later(record.invoked, HALF_CLOSE_GRACE_MS);
                let first = self.replay.position(logged.index);
                let has_waited = first.is_none_or(|first| self.replay.now_ms[first] < ended_ms);
                let has_grace = record.details.is_batched || (is_new && !has_waited);
                let grace_ms = HALF_CLOSE_GRACE_MS * u64::from(has_grace);
                let arrived = later(record.returned, self.health.transit_ms + grace_ms);
                let arrived_ms = self.offset.latest_ms(arrived);
                let may_be_sent = record.details.no_reply == Some(NoReply::Disconnected)
                    && ended_ms <= arrived_ms;
                (!may_be_sent && ended_ms <= by_ms).then_some("the lock is held")
            }
            Some(ended_ms) if ended_ms <= by_ms => None,
            _ => Some("the acquire waits"),
        }
    }

    /// T3: the requests of a node that is reachable again are attached to their waiters again.
    fn detached(&self, verdict: &mut Verdict) {
        let by = later(self.period.from, self.health.answers_ms);
        if by > self.period.until {
            return;
        }
        let from_ms = self.offset.earliest_ms(self.period.from);
        let by_ms = self.offset.latest_ms(by);
        for (operation, logged) in &self.replay.operations {
            let mut before = logged.detached.iter().filter(|(since, _)| *since < from_ms);
            let Some((_, until_ms)) = before.next_back() else {
                continue;
            };
            let record = logged.claimed_by.map(|n| &self.history.records[n]);
            let record = record.filter(|record| record.returned > by && self.is_unharmed(record));
            let Some(record) = record.filter(|_| self.is_of_running_node(*operation)) else {
                continue;
            };
            if until_ms.is_some_and(|until_ms| until_ms <= by_ms) {
                verdict.count_reached("client attached again after an absence");
            } else {
                let what = format!(
                    "{operation:?} is still detached two seconds after its node was reachable again: {}",
                    describe::record(record)
                );
                broken(verdict, Check::GrantLatency, what);
            }
        }
    }

    /// T3: the waiters of a node that is reachable again keep their positions.
    fn dropped(&self, verdict: &mut Verdict) {
        let reachable_ms = self.offset.latest_ms(self.period.from);
        for (index, operation) in &self.replay.dropped {
            let Some(position) = self.replay.position(*index) else {
                continue;
            };
            let now_ms = self.replay.now_ms[position];
            // In the term of the period's first entry, so that cluster time follows one clock.
            let counts = position <= self.offset.last
                && self.replay.terms[position] == self.replay.terms[self.offset.first]
                && now_ms > reachable_ms;
            if counts && self.has_client(*operation, now_ms) {
                let what = format!(
                    "entry {index} drops the queue position of {operation:?} at cluster time \
                     {now_ms} ms, but its node had been reachable since {reachable_ms} ms"
                );
                broken(verdict, Check::GrantLatency, what);
            }
        }
    }

    /// Returns `true` if the operation's client stayed connected and was waiting at `now_ms`.
    fn has_client(&self, operation: OpId, now_ms: u64) -> bool {
        let logged = self.replay.operations.get(&operation);
        let is_it = |record: &Record| {
            record.node == operation.node
                && record.returned > self.period.from
                && self.is_unharmed(record)
                && self.offset.latest_ms(record.invoked) <= now_ms
                && self.offset.earliest_ms(record.returned) >= now_ms
                && logged.is_some_and(|logged| logged.is_of(record))
        };
        self.history.records.iter().any(is_it) && self.is_of_running_node(operation)
    }

    /// Returns `true` if the operation's node has not restarted since.
    fn is_of_running_node(&self, operation: OpId) -> bool {
        self.replay.model.incarnation_of(operation.node) == Some(operation.incarnation)
    }
}
