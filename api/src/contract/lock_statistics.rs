//! The responses of `GET /v1/stats/keys` and `GET /v1/stats/arrivals`.

use std::cmp::Reverse;

use evermind_advice::advice::{Advice, Goal, advise, is_confident};
use evermind_advice::{Arrival, LockSummary, Times};
use evermind_lock::names::Key;
use serde::Serialize;
use utoipa::ToSchema;

use super::problem::Problem;
use super::query::{KEY, Parameters, parameters, parse_limit};

/// What comes first.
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

    fn figure(self, lock: &LockSummary) -> u64 {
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

/// Of `GET /v1/stats/keys`.
#[derive(Debug)]
pub(crate) struct StatisticsQuery {
    pub(crate) prefix: String,
    pub(crate) sort: Sort,
    pub(crate) limit: usize,
}

impl StatisticsQuery {
    pub(crate) const PARAMETERS: [&str; 3] = ["prefix", "sort", "limit"];
}

impl Parameters for StatisticsQuery {
    fn read(query: Option<&str>) -> Result<Self, Problem> {
        let [prefix, sort, limit] = parameters(query, &Self::PARAMETERS)?;
        let sort = sort.map_or(Ok(Sort::default()), |sort| {
            let known = Sort::ALL.iter().find(|(name, _)| *name == sort);
            known.map(|(_, sort)| *sort).ok_or_else(|| {
                let names = Sort::ALL.map(|(name, _)| name).join(", ");
                Problem::invalid(format!("sort must be one of {names}"))
            })
        });
        Ok(Self {
            prefix: prefix.unwrap_or_default(),
            sort: sort?,
            limit: parse_limit(limit.as_deref())?,
        })
    }
}

/// Of `GET /v1/stats/arrivals`.
#[derive(Debug)]
pub(crate) struct ArrivalsQuery(pub(crate) Key);

impl ArrivalsQuery {
    pub(crate) const PARAMETERS: [&str; 1] = [KEY];
}

impl Parameters for ArrivalsQuery {
    fn read(query: Option<&str>) -> Result<Self, Problem> {
        let [key] = parameters(query, &Self::PARAMETERS)?;
        let key = key.ok_or_else(|| Problem::invalid("key is required"))?;
        let key = Key::new(&key).map_err(|error| Problem::invalid_name(KEY, &error))?;
        Ok(Self(key))
    }
}

/// How clients have used the busiest locks lately, in the whole cluster.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = LockStatistics)]
pub(crate) struct StatisticsReply<'a> {
    /// How far the counts go back, in ms: to the start of this node, and at most half an hour.
    since_ms: u64,
    keys: Vec<KeyReply<'a>>,
}

/// How clients have used a lock.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = KeyStatistics)]
pub(crate) struct KeyReply<'a> {
    key: &'a str,
    /// The acquires that were decided.
    acquires: u64,
    /// Those that got the lock.
    granted: u32,
    /// Those of them that had to wait.
    waited: u32,
    /// Those whose window passed without the lock.
    refused: u32,
    /// Those that did not want to wait, and did not get the lock.
    refused_at_once: u32,
    /// Grants whose lease has expired.
    expired: u32,
    /// Those of them whose clients still worked: they wanted to extend or release the lock later.
    expired_at_work: u32,
    /// How often a lease was extended.
    extended: u32,
    /// The most clients that waited at the same time.
    longest_queue: u32,
    /// How much of the time the lock was held, in percent.
    busy: u64,
    /// The newest lease that was asked for, in ms; 0 if the lock lasts as long as a session.
    lease: u32,
    /// The newest waiting window, in ms.
    window: u32,
    /// How often the newest acquire would have tried again in its window.
    retry_attempts: u32,
    /// Whether the newest acquire wanted its turn in order.
    fifo: bool,
    /// Whether the newest acquire was for a shared lock or a semaphore.
    shared: bool,
    /// How long clients needed the lock that did not extend their lease.
    holds: TimesReply,
    /// How long acquires waited: 0 if the lock was free. Those that did not get it would have waited for longer.
    waits: TimesReply,
    /// From a grant or an extension to the next extension, and from the last one to the release.
    extensions: TimesReply,
    /// The failover that advised leases outlast twice, in ms: the longest that this node has seen lately, and at least what the
    /// timing profile expects.
    failover: u64,
    /// What to change, the most important first. Empty if less than 200 acquires are known.
    advice: Vec<AdviceReply>,
}

/// How long something took, in ms, rounded up by at most 12.5 %. A time that is not known is null.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = Times)]
pub(crate) struct TimesReply {
    count: u64,
    /// Half took no longer.
    p50: Option<u64>,
    /// 99 % took no longer.
    p99: Option<u64>,
    /// 99.9 % took no longer.
    p999: Option<u64>,
}

/// A change of the requests to acquire a lock.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = LockAdvice)]
pub(crate) struct AdviceReply {
    /// `lease`, `window` or `key`.
    setting: &'static str,
    /// The better value, in ms; null for `key`.
    value: Option<u64>,
    /// The evidence, for people.
    why: String,
    /// What it improves: `latency` or `safety`.
    goal: &'static str,
    /// `high` from 2,000 grants on, which show what happens to one in a thousand; otherwise `low`.
    confidence: &'static str,
}

impl<'a> StatisticsReply<'a> {
    pub(crate) fn new(
        since_ms: u64,
        locks: &'a mut [LockSummary],
        query: &StatisticsQuery,
    ) -> Self {
        locks.sort_by_key(|lock| (Reverse(query.sort.figure(lock)), lock.resource.key.clone()));
        let keys = locks.iter().take(query.limit).map(KeyReply::new);
        Self {
            since_ms,
            keys: keys.collect(),
        }
    }

    /// Only the locks with advice for `goal`, the busiest first.
    pub(crate) fn advised(since_ms: u64, locks: &'a [LockSummary], goal: Option<Goal>) -> Self {
        let mut keys: Vec<_> = locks.iter().map(KeyReply::new).collect();
        keys.retain_mut(|lock| {
            lock.advice
                .retain(|advice| goal.is_none_or(|goal| goal.name() == advice.goal));
            !lock.advice.is_empty()
        });
        keys.sort_by_key(|lock| (Reverse(lock.acquires), lock.key));
        Self { since_ms, keys }
    }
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

impl<'a> KeyReply<'a> {
    fn new(lock: &'a LockSummary) -> Self {
        let (counts, asked) = (&lock.counts, &lock.asked);
        Self {
            key: lock.resource.key.as_str(),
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
            failover: lock.failover_ms,
            lease: asked.lease_ms,
            window: asked.window_ms,
            retry_attempts: asked.retry_attempts,
            fifo: asked.fifo,
            shared: asked.is_shared,
            holds: TimesReply::new(&lock.holds),
            waits: TimesReply::new(&lock.waits),
            extensions: TimesReply::new(&lock.gaps),
            advice: (advise(lock).iter())
                .map(|advice| AdviceReply::new(*advice, lock))
                .collect(),
        }
    }
}

impl TimesReply {
    fn new(times: &Times) -> Self {
        Self {
            count: times.count,
            p50: times.p50_ms,
            p99: times.p99_ms,
            p999: times.p999_ms,
        }
    }
}

impl AdviceReply {
    fn new(advice: Advice, lock: &LockSummary) -> Self {
        let counts = &lock.counts;
        let lease_ms = lock.asked.lease_ms;
        let (setting, value, why) = match advice {
            Advice::LongerLease(ms) => (
                "lease",
                Some(ms),
                format!(
                    "{} of {} clients still worked when their lease of {lease_ms} ms ended",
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
            Advice::FinerKeys => (
                "key",
                None,
                format!(
                    "held for {} % of the time, and up to {} clients waited: if they do not all need the same thing, use a \
                     key for each; if most only read, use a shared lock",
                    lock.busy_percent(),
                    counts.longest_queue
                ),
            ),
        };
        Self {
            setting,
            value,
            why,
            goal: advice.goal().name(),
            confidence: if is_confident(lock) { "high" } else { "low" },
        }
    }
}

/// The newest acquires of one lock, without gaps, for a replay with other settings.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = Arrivals)]
pub(crate) struct ArrivalsReply {
    /// In the order in which they came, up to 4,096. Empty if this node does not keep them.
    arrivals: Vec<ArrivalReply>,
}

/// An acquire and its outcome.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = Arrival)]
pub(crate) struct ArrivalReply {
    /// When it came, in ms after the first.
    at: u64,
    /// `holds`, `released`, `released_otherwise` (after an extension, or by someone else), `released_late` (after the lease
    /// had expired), `expired`, `refused` or `gave_up`.
    end: &'static str,
    /// How long the client had the lock, in ms; if it never had it, how long it waited.
    lasted: u64,
    /// How often the client asked again after a refusal, with the same owner or uuid. `end` is that of its last try.
    #[schema(value_type = u32)]
    repeats: u8,
    /// The mean time from a refusal to the next try, in ms.
    #[schema(value_type = u32)]
    pause: u16,
    /// Whether it was refused without a wait.
    polled: bool,
}

impl ArrivalsReply {
    pub(crate) fn new(arrivals: &[Arrival]) -> Self {
        let arrivals = arrivals.iter().map(|arrival| ArrivalReply {
            at: arrival.at_ms,
            end: arrival.end.name(),
            lasted: arrival.lasted_ms,
            repeats: arrival.repeats,
            pause: arrival.pause_ms,
            polled: arrival.has_polled,
        });
        Self {
            arrivals: arrivals.collect(),
        }
    }
}
