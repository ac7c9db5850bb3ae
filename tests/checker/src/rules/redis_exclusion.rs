//! M for Redis clients: no other client, of either protocol, believes that it holds their lock.

use super::describe;
use crate::check::Check;
use crate::history::clocks::ClockBound;
use crate::history::grants::Grant;
use crate::history::redis::{RedisCall, RedisOp, RedisReply};
use crate::history::{History, Moment};
use crate::verdict::Violation;

/// The time from the reply to a successful try until `until`, for one of its locks.
struct Belief<'a> {
    acquire: &'a RedisCall,
    key: &'a str,
    until: Moment,
}

pub(super) fn check(
    grants: &[Grant<'_>],
    history: &History,
    clocks: ClockBound<'_>,
) -> Vec<Violation> {
    let mut beliefs = Vec::new();
    for acquire in history.redis.iter().flatten() {
        beliefs.extend(
            acquire
                .keys()
                .filter_map(|key| Belief::of(acquire, key, history, clocks)),
        );
    }
    let mut violations = Vec::new();
    for (at, belief) in beliefs.iter().enumerate() {
        let overlaps = |key: &str, from: Moment, until: Moment| {
            key == belief.key && belief.acquire.returned.max(from) < until.min(belief.until)
        };
        let mut native = grants.iter();
        let native = native.find(|grant| overlaps(grant.key, grant.acked, grant.believed_until));
        let redis = beliefs[..at].iter().find(|other| {
            overlaps(other.key, other.acquire.returned, other.until) && !belief.is_reentry_of(other)
        });
        if let Some(other) = native.map(describe::grant).or(redis.map(Belief::text)) {
            let what = format!("two clients hold one lock: {other}; {}", belief.text());
            violations.push(Violation::new(Check::MutualExclusion, what));
        }
    }
    violations
}

impl<'a> Belief<'a> {
    /// Returns `None` unless the call is a successful try.
    fn of(
        acquire: &'a RedisCall,
        key: &'a str,
        history: &History,
        clocks: ClockBound<'_>,
    ) -> Option<Self> {
        let (value, mut lease_ms) = acquire.op.tried().filter(|_| acquire.is_acquired())?;
        let mut renewed = Moment::default();
        // An operator names a token, so an immediate forced release cannot end a grant that is
        // requested later. It can end a grant that the client has only entered again.
        let forced = history.forced.iter().filter(|one| one.key == key);
        let forced = forced
            .filter(|one| one.is_immediate)
            .map(|forced| forced.at);
        let may_end = |at: &Moment| *at >= acquire.invoked || !acquire.is_new_grant();
        let mut ends: Vec<_> = forced.filter(may_end).collect();
        let calls = history.redis.iter().flatten();
        for call in calls.filter(|call| call.key == key) {
            let may_follow = call.reply.is_unknown() || call.returned >= acquire.invoked;
            match (&call.op, &call.reply) {
                (RedisOp::Renew(own, ms), RedisReply::Ok)
                | (
                    RedisOp::RenewBoth {
                        value: own,
                        lease_ms: ms,
                        ..
                    },
                    RedisReply::Integer(1 | 3),
                ) if own == value => {
                    renewed = renewed.max(clocks.deadline(call.invoked, *ms));
                }
                // A client that adds to a lease never sets it.
                (RedisOp::AddToLease(own, ms), RedisReply::Integer(1)) if own == value => {
                    lease_ms += ms;
                }
                (
                    RedisOp::Release(own) | RedisOp::Exec(own) | RedisOp::Leave { field: own, .. },
                    _,
                ) if own == value && may_follow => {
                    ends.push(call.invoked);
                }
                (RedisOp::Delete, _) if may_follow => ends.push(call.invoked),
                _ => {}
            }
        }
        let deadline = renewed.max(clocks.deadline(acquire.invoked, lease_ms));
        let until = ends.into_iter().fold(deadline, Ord::min);
        Some(Self {
            acquire,
            key,
            until,
        })
    }

    fn is_reentry_of(&self, other: &Self) -> bool {
        let op = &self.acquire.op;
        matches!(op, RedisOp::TryOrRenew(..) | RedisOp::Enter(..)) && *op == other.acquire.op
    }

    fn text(&self) -> String {
        let call = describe::redis_call(self.acquire);
        format!("{call}, believed until {}", describe::at(self.until))
    }
}
