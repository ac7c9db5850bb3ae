//! Requests and responses about locks and the cluster.

mod cluster;

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

pub use self::cluster::{AuditEvent, AuditPage, ClusterInfo, JoinToken, MemberInfo};
use crate::clock::{Moment, deadline};
use crate::share::Share;

/// How long an acquire waits in the queue. The HTTP API expresses it as retries, although no client
/// polls: the wait lasts `retry_attempts` × (`retry_delay_ms` + a random part of
/// `retry_jitter_ms`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Wait {
    /// 0 to 1000. With 0 the request fails immediately if the lock is held.
    pub retry_attempts: u32,
    /// 0 to 60,000 ms.
    #[serde(rename = "retryDelay")]
    pub retry_delay_ms: u64,
    /// 0 to 60,000 ms.
    #[serde(rename = "retryJitter")]
    pub retry_jitter_ms: u64,
}

impl Default for Wait {
    /// The default of the server: 5 s.
    fn default() -> Self {
        Self {
            retry_attempts: 10,
            retry_delay_ms: 500,
            retry_jitter_ms: 0,
        }
    }
}

impl Wait {
    /// Returns a wait of at most this duration, up to [`WAIT_MAX`](crate::WAIT_MAX). Zero fails
    /// immediately if the lock is held.
    ///
    /// ```
    /// use std::time::Duration;
    /// use evermind_client::Wait;
    ///
    /// let minute = Duration::from_secs(60);
    /// assert_eq!(Wait::lasting(minute).duration_max(), minute);
    /// ```
    pub fn lasting(duration: Duration) -> Self {
        let duration_ms = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        if duration_ms == 0 {
            return Self {
                retry_attempts: 0,
                retry_delay_ms: 0,
                retry_jitter_ms: 0,
            };
        }
        // The server hands a lock over at once, so more retries would only cost more: see
        // docs/optimization.md. One can last a minute, and a request has at most 1000.
        let attempts = duration_ms.div_ceil(60_000).min(1000);
        Self {
            retry_attempts: u32::try_from(attempts).unwrap_or(1000),
            retry_delay_ms: duration_ms / attempts,
            retry_jitter_ms: 0,
        }
    }

    /// The longest that the wait can last.
    pub fn duration_max(&self) -> Duration {
        let step_ms = self.retry_delay_ms.saturating_add(self.retry_jitter_ms);
        Duration::from_millis(step_ms.saturating_mul(u64::from(self.retry_attempts)))
    }
}

/// The names of the locks of a request: 1 to 512 bytes each, without control characters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub enum Locks {
    /// One lock.
    #[serde(rename = "key")]
    One(String),
    /// 2 to 64 different locks. The request gets all of them together, with one token and one lease, or none.
    #[serde(rename = "keys")]
    Several(Vec<String>),
}

impl Locks {
    /// The first one. It is enough to extend and release all of them.
    pub fn first(&self) -> &str {
        match self {
            Self::One(key) => key,
            Self::Several(keys) => keys.first().map_or("", String::as_str),
        }
    }
}

impl fmt::Display for Locks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::One(key) => f.write_str(key),
            Self::Several(keys) => f.write_str(&keys.join(", ")),
        }
    }
}

impl<T: Into<String>> From<T> for Locks {
    fn from(key: T) -> Self {
        Self::One(key.into())
    }
}

/// A request to acquire a lock.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Acquire {
    /// The locks.
    #[serde(flatten)]
    pub locks: Locks,
    /// The duration of the lease, 1 to 86,400,000 ms (24 h). The lock expires after it unless it is
    /// extended. By default 10 s.
    #[serde(rename = "lease", skip_serializing_if = "Option::is_none")]
    pub lease_ms: Option<u64>,
    /// The id of a [session](crate::Client::open_session) instead of a lease: the lock lasts as long as that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub session: Option<String>,
    /// How long to wait if the lock is held.
    #[serde(flatten)]
    pub wait: Wait,
    /// Identifies the holder: 1 to 128 visible ASCII characters. Two requests with the same uuid
    /// are the same holder. [`Client::acquire`](crate::Client::acquire) generates one if it is
    /// `None`.
    pub uuid: Option<String>,
    /// Whether the caller relies on the order of the queue. Without it the order is not guaranteed.
    pub fifo: bool,
    /// Who asks, for other people who want the lock: 1 to 128 bytes without control characters. They see it while this
    /// uuid holds the lock or waits for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Anything else to show them: up to 1,024 bytes of JSON.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Map<String, Value>>,
    /// Whether others may hold the resource at the same time.
    #[serde(flatten)]
    pub share: Share,
    /// The longest time from the grant to the end of the lease, however often it is extended: at least `lease_ms`.
    #[serde(rename = "maxHold", skip_serializing_if = "Option::is_none")]
    pub max_hold_ms: Option<u64>,
    /// How long an exclusive lock stays closed after its lease has expired, up to 60,000 ms. Not after a release.
    #[serde(rename = "lockDelay", skip_serializing_if = "Option::is_none")]
    pub lock_delay_ms: Option<u64>,
}

impl Acquire {
    /// Creates a request with the default wait of 5 s and a generated uuid.
    pub fn new(locks: impl Into<Locks>, lease: Duration) -> Self {
        Self {
            locks: locks.into(),
            lease_ms: Some(u64::try_from(lease.as_millis()).unwrap_or(u64::MAX)),
            session: None,
            wait: Wait::default(),
            uuid: None,
            fifo: false,
            owner: None,
            metadata: None,
            share: Share::Exclusive,
            max_hold_ms: None,
            lock_delay_ms: None,
        }
    }

    /// Creates a request for a lock that lasts as long as a session.
    pub fn in_session(locks: impl Into<Locks>, session: &str) -> Self {
        Self {
            lease_ms: None,
            session: Some(session.to_owned()),
            ..Self::new(locks, Duration::ZERO)
        }
    }
}

/// A response, with the times that deadlines depend on.
#[derive(Debug, Clone)]
pub struct Response<T> {
    /// The parsed body.
    pub value: T,
    /// The body as the server sent it.
    pub body: String,
    /// A moment shortly before the request was sent. If the request was retried, this is the
    /// attempt that was answered.
    pub sent: Moment,
    /// A moment shortly after the response arrived.
    pub received: Moment,
}

/// A lock that was granted.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Grant {
    /// Higher than the token of every earlier grant in the cluster, and below 2^53. Pass it to the
    /// resource, which has to reject tokens lower than the highest that it has seen.
    pub fencing_token: u64,
    /// The remaining lease in ms, when the cluster processed the request.
    #[serde(rename = "expiresIn")]
    pub expires_in_ms: u64,
    /// How long the request waited in the queue, in ms.
    #[serde(rename = "waited")]
    pub waited_ms: u64,
    /// The number of attempts that polling would have taken. They count towards the quota of the
    /// licence.
    pub lock_acquisition_attempts: u32,
    /// Of a shared lock: what a resource must compare instead of the highest fencing token that it has seen, because
    /// another holder may have a higher one.
    #[serde(default)]
    pub fence_from: Option<u64>,
    /// The parameters of the request, with defaults filled in.
    pub config: GrantConfig,
}

/// The parameters of a grant that its holder needs later.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct GrantConfig {
    /// The uuid of the holder, needed to extend and release the lock.
    pub uuid: String,
}

impl Response<Grant> {
    /// Returns the end of the time in which the grant is certain to be valid. See [`deadline()`].
    pub fn deadline(&self) -> Moment {
        let ms = Duration::from_millis;
        deadline(
            self.sent,
            ms(self.value.waited_ms),
            ms(self.value.expires_in_ms),
        )
    }
}

/// A session that is open.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Session {
    /// The right to use it: keep it secret, like a uuid.
    pub id: String,
    /// How long it lasts without another sign of life, in ms.
    #[serde(rename = "expiresIn")]
    pub expires_in_ms: u64,
    #[serde(default)]
    pub(crate) prefer_other_node: bool,
}

impl Response<Session> {
    /// Returns the end of the time in which the session, and so each of its locks, is certain to be valid. See
    /// [`deadline()`].
    pub fn deadline(&self) -> Moment {
        deadline(
            self.sent,
            Duration::ZERO,
            Duration::from_millis(self.value.expires_in_ms),
        )
    }
}

/// A lease that was extended.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Extended {
    /// The fencing token of the grant, which does not change.
    pub fencing_token: u64,
    /// The remaining lease in ms, when the cluster processed the request.
    #[serde(rename = "expiresIn")]
    pub expires_in_ms: u64,
}

impl Response<Extended> {
    /// Returns the end of the time in which the grant is certain to be valid. See [`deadline()`].
    pub fn deadline(&self) -> Moment {
        deadline(
            self.sent,
            Duration::ZERO,
            Duration::from_millis(self.value.expires_in_ms),
        )
    }
}

/// A held lock, as every client of its identity can see it.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LockInfo {
    /// The name of the lock.
    pub key: String,
    /// The fencing token of the current grant.
    pub fencing_token: u64,
    /// The remaining lease in ms.
    #[serde(rename = "expiresIn")]
    pub expires_in_ms: u64,
    /// The number of requests in the queue.
    pub waiting: u64,
    /// Whether the holder asked for FIFO order.
    pub fifo: bool,
    /// Who holds it, if the holder said so.
    #[serde(default)]
    pub owner: Option<String>,
    /// What else the holder shows.
    #[serde(default)]
    pub metadata: Option<Map<String, Value>>,
    /// Set if the lease has expired: the rest of its lock delay, in ms.
    #[serde(default, rename = "delay")]
    pub delay_ms: Option<u64>,
    /// `shared` for a shared lock.
    #[serde(default)]
    pub mode: Option<String>,
    /// The permits of a semaphore that are held.
    #[serde(default)]
    pub permits: Option<u32>,
    /// The permits of a semaphore.
    #[serde(default)]
    pub limit: Option<u32>,
    /// All locks that the holder has together with this one. Empty if it is the only one.
    #[serde(default)]
    pub keys: Vec<String>,
    /// The oldest 100 holders of a shared lock or a semaphore. The fields above are those of the first.
    #[serde(default)]
    pub holders: Vec<SharedHolder>,
    /// The number of all holders of a shared lock or a semaphore.
    #[serde(default)]
    pub holder_count: Option<u64>,
}

/// One holder of a shared lock or a semaphore.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SharedHolder {
    /// The fencing token of its grant.
    pub fencing_token: u64,
    /// The remaining lease in ms.
    #[serde(rename = "expiresIn")]
    pub expires_in_ms: u64,
    /// The permits that it holds, of a semaphore.
    #[serde(default)]
    pub permits: Option<u32>,
    /// Who it is, if it said so.
    #[serde(default)]
    pub owner: Option<String>,
    /// What else it shows.
    #[serde(default)]
    pub metadata: Option<Map<String, Value>>,
}

/// One page of the held locks of an identity.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct LocksPage {
    /// The locks, sorted by key.
    pub locks: Vec<LockInfo>,
    /// The position of the next page, or `None` at the end.
    pub cursor: Option<String>,
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;

    #[test]
    fn a_wait_is_never_longer_than_requested() {
        for (requested_ms, attempts, duration_ms) in [
            (0, 0, 0),
            (1, 1, 1),
            (499, 1, 499),
            (5_000, 1, 5_000),
            (60_001, 2, 60_000),
            (600_000, 10, 600_000),
        ] {
            let wait = Wait::lasting(Duration::from_millis(requested_ms));
            assert_eq!(wait.retry_attempts, attempts, "{requested_ms}");
            assert_eq!(
                wait.duration_max(),
                Duration::from_millis(duration_ms),
                "{requested_ms}"
            );
        }
    }

    #[test]
    fn an_acquire_has_the_field_names_of_the_api() {
        let acquire = Acquire {
            uuid: Some("u".into()),
            ..Acquire::new("k", Duration::from_secs(5))
        };
        assert_eq!(
            serde_json::to_string(&acquire).unwrap(),
            r#"{"key":"k","lease":5000,"retryAttempts":10,"retryDelay":500,"retryJitter":0,"uuid":"u","fifo":false}"#
        );
    }
}
