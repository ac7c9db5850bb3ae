//! How clients use locks.

use serde::{Deserialize, Serialize};

/// How clients have used the busiest locks lately, in the whole cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LockStatistics {
    /// How far the counts go back, in ms: to the start of the node that answered, and at most half an hour.
    pub since_ms: u64,
    /// The locks, by the number of their acquires.
    pub keys: Vec<KeyStatistics>,
}

/// How clients have used a lock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KeyStatistics {
    /// The lock.
    pub key: String,
    /// The acquires that were decided.
    pub acquires: u64,
    /// Those that got the lock.
    pub granted: u64,
    /// Those of them that had to wait.
    pub waited: u64,
    /// Those whose window passed without the lock.
    pub refused: u64,
    /// Those that did not want to wait, and did not get the lock.
    pub refused_at_once: u64,
    /// Grants whose lease has expired.
    pub expired: u64,
    /// Those of them whose clients still worked.
    pub expired_at_work: u64,
    /// How often a lease was extended.
    pub extended: u64,
    /// The most clients that waited at the same time.
    pub longest_queue: u64,
    /// How much of the time the lock was held, in percent.
    pub busy: u64,
    /// The newest lease that was asked for, in ms; 0 if the lock lasts as long as a session.
    pub lease: u32,
    /// The newest waiting window, in ms.
    pub window: u32,
    /// How often the newest acquire would have tried again in its window.
    pub retry_attempts: u32,
    /// Whether the newest acquire wanted its turn in order.
    pub fifo: bool,
    /// Whether the newest acquire was for a shared lock or a semaphore.
    pub shared: bool,
    /// How long clients needed the lock that did not extend their lease.
    pub holds: Times,
    /// How long acquires waited: 0 if the lock was free.
    pub waits: Times,
    /// From a grant or an extension to the next extension, and from the last one to the release.
    pub extensions: Times,
    /// What to change, the most important first.
    pub advice: Vec<LockAdvice>,
}

/// How long something took, in ms, rounded up by at most 12.5 %. A time that is not known is `None`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Times {
    /// How many there were.
    pub count: u64,
    /// Half took no longer.
    pub p50: Option<u64>,
    /// 99 % took no longer.
    pub p99: Option<u64>,
    /// 99.9 % took no longer.
    pub p999: Option<u64>,
}

/// A change of the requests to acquire a lock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockAdvice {
    /// `lease`, `window` or `key`.
    pub setting: String,
    /// The better value, in ms; `None` for `key`.
    pub value: Option<u64>,
    /// The evidence, for people.
    pub why: String,
    /// What it improves: `latency` or `safety`.
    pub goal: String,
    /// `high` from 2,000 grants on; otherwise `low`.
    pub confidence: String,
}

/// The newest acquires of a lock, in the order in which they came.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Arrivals {
    /// Empty if the node does not keep them.
    pub arrivals: Vec<Arrival>,
}

/// An acquire and its outcome.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Arrival {
    /// When it came, in ms after the first.
    pub at: u64,
    /// `holds`, `released`, `released_otherwise`, `released_late`, `expired`, `refused` or `gave_up`.
    pub end: String,
    /// How long the client had the lock, in ms; if it never had it, how long it waited.
    pub lasted: u64,
    /// How often the client asked again after a refusal, with the same owner or uuid. `end` is that of its last try.
    pub repeats: u8,
    /// The mean time from a refusal to the next try, in ms.
    pub pause: u16,
    /// Whether it was refused without a wait.
    pub polled: bool,
}
