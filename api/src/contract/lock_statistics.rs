//! The queries and responses of `GET /v1/stats/keys`, `/v1/stats/arrivals` and `/v1/optimize`.

use std::cmp::Reverse;

use evermind_advice::advice::{Advice, Goal, advise, is_confident, mostly_expires};
use evermind_advice::retry_costs::CostReport;
use evermind_advice::{Arrival, LockSummary, Times};
use evermind_lock::names::Key;
use evermind_protocol::{
    self as protocol, AdvisedRetries, Arrivals, KeyStatistics, LockAdvice, LockStatistics,
    RetryCost, RetryCosts,
};
use serde::{Deserialize, Deserializer};

use super::query::{default_limit, limit, parameter};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Sort {
    #[default]
    Acquires,
    Waited,
    Refused,
    Expired,
    Busy,
}

impl Sort {
    pub(crate) const ALL: [(&str, Self); 5] = [
        ("acquires", Self::Acquires),
        ("waited", Self::Waited),
        ("refused", Self::Refused),
        ("expired", Self::Expired),
        ("busy", Self::Busy),
    ];

    fn value(self, lock: &LockSummary) -> u64 {
        let counts = &lock.counts;
        match self {
            Self::Acquires => acquires(lock),
            Self::Waited => counts.waited.into(),
            Self::Refused => u64::from(counts.refused) + u64::from(counts.refused_at_once),
            Self::Expired => counts.expired.into(),
            Self::Busy => counts.busy_ms.into(),
        }
    }
}

/// The query of `GET /v1/stats/keys`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct StatisticsQuery {
    #[serde(default)]
    pub(crate) prefix: String,
    #[serde(default, deserialize_with = "sort")]
    sort: Sort,
    #[serde(default = "default_limit", deserialize_with = "limit")]
    limit: usize,
}

fn sort<'de, D: Deserializer<'de>>(input: D) -> Result<Sort, D::Error> {
    let names = Sort::ALL.map(|(name, _)| name).join(", ");
    parameter(input, &format!("one of {names}"), |text| {
        Some(Sort::ALL.iter().find(|(name, _)| *name == text)?.1)
    })
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ArrivalsQuery {
    pub(crate) key: Key,
}

/// Returns the first `query.limit` locks in the order `query.sort`.
pub(crate) fn top_statistics(
    since_ms: u64,
    locks: &mut [LockSummary],
    query: &StatisticsQuery,
) -> LockStatistics {
    locks.sort_by_key(|lock| (Reverse(query.sort.value(lock)), lock.resource.key.clone()));
    let keys = locks.iter().take(query.limit).map(key_statistics).collect();
    LockStatistics { since_ms, keys }
}

/// Returns the locks with a recommended change of settings, busiest first. If `goal` is set, keeps
/// only the recommendations for that optimisation goal.
pub(crate) fn advised_statistics(
    since_ms: u64,
    locks: &[LockSummary],
    goal: Option<Goal>,
) -> LockStatistics {
    let mut keys: Vec<_> = locks.iter().map(key_statistics).collect();
    keys.retain_mut(|lock| {
        lock.advice
            .retain(|advice| goal.is_none_or(|goal| goal.name() == advice.goal));
        !lock.advice.is_empty()
    });
    keys.sort_by(|a, b| (b.acquires, &a.key).cmp(&(a.acquires, &b.key)));
    LockStatistics { since_ms, keys }
}

fn acquires(lock: &LockSummary) -> u64 {
    let counts = &lock.counts;
    let all = [
        counts.grants,
        counts.refused,
        counts.refused_at_once,
        counts.gave_up,
    ];
    all.map(u64::from).iter().sum()
}

fn key_statistics(lock: &LockSummary) -> KeyStatistics {
    let (counts, asked) = (&lock.counts, &lock.asked);
    KeyStatistics {
        key: lock.resource.key.to_string(),
        acquires: acquires(lock),
        granted: counts.grants,
        waited: counts.waited,
        refused: counts.refused,
        refused_at_once: counts.refused_at_once,
        expired: counts.expired,
        expired_at_work: counts.too_late,
        extended: counts.extended,
        longest_queue: counts.longest_queue,
        busy: lock.busy_percent(),
        failover: Some(lock.failover_ms),
        lease: asked.lease_ms,
        window: asked.window_ms,
        retry_attempts: asked.retry_attempts,
        fifo: asked.fifo,
        shared: asked.is_shared,
        holds: percentiles(&lock.holds),
        waits: percentiles(&lock.waits),
        extensions: percentiles(&lock.gaps),
        advice: (advise(lock).iter())
            .map(|advice| lock_advice(*advice, lock))
            .collect(),
    }
}

fn percentiles(times: &Times) -> protocol::Times {
    protocol::Times {
        count: times.count,
        p50: times.p50_ms,
        p99: times.p99_ms,
        p999: times.p999_ms,
    }
}

fn lock_advice(advice: Advice, lock: &LockSummary) -> LockAdvice {
    let counts = &lock.counts;
    let lease_ms = lock.asked.lease_ms;
    let (setting, value, why) = match advice {
        Advice::LongerLease(ms) if mostly_expires(lock) && counts.too_late < counts.expired / 2 => {
            (
                "lease",
                Some(ms),
                format!(
                    "{} of {} leases of {lease_ms} ms expired without a release; unless that is intended, release the lock after the work, or use a longer lease",
                    counts.expired,
                    counts.grants.max(counts.expired)
                ),
            )
        }
        Advice::LongerLease(ms) => (
            "lease",
            Some(ms),
            format!(
                "{} of {} clients were still working when their lease of {lease_ms} ms expired",
                counts.too_late, counts.grants
            ),
        ),
        Advice::ShorterLease(ms) => (
            "lease",
            Some(ms),
            format!(
                "if a client fails, the others wait for up to {lease_ms} ms; the longest work without an extension took {} ms",
                lock.gaps
                    .p999_ms
                    .unwrap_or(0)
                    .max(counts.longest_hold_ms.into())
            ),
        ),
        Advice::LongerWindow(ms) => (
            "window",
            Some(ms),
            format!(
                "{} of {} clients did not get the lock within {} ms",
                counts.refused,
                acquires(lock),
                lock.asked.window_ms
            ),
        ),
        Advice::FinerKeys if lock.asked.is_pool => (
            "key",
            None,
            format!(
                "this member was held {} % of the time, and up to {} clients waited: add members to its pool",
                lock.busy_percent(),
                counts.longest_queue
            ),
        ),
        Advice::FinerKeys => (
            "key",
            None,
            format!(
                "the lock was held {} % of the time, and up to {} clients waited: if they use different resources, use a \
                     key for each; if most only read, use a shared lock",
                lock.busy_percent(),
                counts.longest_queue
            ),
        ),
    };
    LockAdvice {
        setting: setting.to_owned(),
        value,
        why,
        goal: advice.goal().name().to_owned(),
        confidence: if is_confident(lock) { "high" } else { "low" }.to_owned(),
    }
}

pub(crate) fn arrivals_reply(arrivals: &[Arrival]) -> Arrivals {
    let arrivals = arrivals.iter().map(|arrival| protocol::Arrival {
        at: arrival.at_ms,
        end: arrival.end.name().to_owned(),
        lasted: arrival.lasted_ms,
        repeats: arrival.repeats,
        pause: arrival.pause_ms,
        polled: arrival.has_polled,
    });
    Arrivals {
        arrivals: arrivals.collect(),
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct OptimizeQuery {
    #[serde(default)]
    pub(crate) prefix: String,
    /// Selects only the advice that serves this optimisation goal. `None` selects all advice.
    #[serde(default, deserialize_with = "goal")]
    pub(crate) goal: Option<Goal>,
    #[serde(default, rename = "allNodes")]
    pub(crate) has_all_nodes: bool,
}

fn goal<'de, D: Deserializer<'de>>(input: D) -> Result<Option<Goal>, D::Error> {
    let parse = |name: &str| Goal::ALL.into_iter().find(|goal| goal.name() == name);
    parameter(input, "cost, latency or safety", parse).map(Some)
}

pub(crate) fn retry_costs_reply(
    report: &CostReport,
    complete: Option<bool>,
    locks: LockStatistics,
) -> RetryCosts {
    let mut costs: Vec<_> = report.costs.iter().collect();
    costs.sort_by_key(|(_, cost)| Reverse((cost.is_advised(), cost.saving())));
    let settings = costs.into_iter().map(|(settings, cost)| {
        let advised = settings.advised();
        RetryCost {
            retry_attempts: settings.attempts,
            retry_delay: settings.delay_ms,
            retry_jitter: settings.jitter_ms,
            waits: cost.waits,
            refused: cost.refused,
            attempts: cost.attempts,
            last_key: cost.key.to_string(),
            advised: AdvisedRetries {
                retry_attempts: advised.attempts,
                retry_delay: advised.delay_ms,
                retry_jitter: advised.jitter_ms,
                attempts: cost.advised_attempts,
            },
            is_advised: cost.is_advised(),
        }
    });
    RetryCosts {
        since_ms: u64::try_from(report.since.as_millis()).unwrap_or(u64::MAX),
        settings: settings.collect(),
        complete,
        locks,
    }
}
