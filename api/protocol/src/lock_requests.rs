//! Requests to acquire, extend and release locks.
//!
//! Deserializing checks the type of each field and the range of each number. The server checks the
//! strings, and the combinations of fields.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::job_outcome::JobOutcome;
use crate::lock_mode::Mode;
use crate::metadata::Metadata;
use crate::request_fields::{flag, key_array, millis, number};
use crate::stages::{StageName, StageRequest};
use crate::wait::Wait;

/// The longest lease with an expiry, in ms: 366 days. Responses also show it for a lease without one.
pub const LONG_LEASE_MS_MAX: u64 = 366 * 86_400_000;
/// The highest fencing token: the largest integer that JavaScript represents exactly.
const FENCING_TOKEN_MAX: u64 = (1 << 53) - 1;

/// A request to acquire a lock. One of `key`, `keys` and `anyOf` is required. Any other field can
/// be null, which selects its default. `retryAttempts` x (`retryDelay` + `retryJitter`) must not
/// exceed 600000 ms, or 60000 ms with `keys`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(examples(json!({ "key": "nightly-report", "lease": 30000 })), bound = ""))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[allow(clippy::struct_excessive_bools, reason = "the fields of the JSON")]
pub struct AcquireRequest<S = String, M = Metadata> {
    /// The lock key: 1 to 512 bytes of UTF-8 without control characters. Each tenant has
    /// its own key space.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>, min_length = 1, max_length = 512, pattern = "^[^\\u0000-\\u001f\\u007f-\\u009f]+$"))]
    pub key: Option<S>,
    /// Instead of `key`: 2 to 64 distinct keys, at most 4096 bytes in total. The locks are granted
    /// atomically, with one uuid, one fencing token and one lease. Each key counts against the
    /// quota like a separate acquire.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(default = "Option::default", deserialize_with = "key_array")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<Vec<String>>, min_items = 2, max_items = 64))]
    pub keys: Option<Vec<S>>,
    /// Instead of `key`: a pool of 2 to 64 distinct keys, at most 4096 bytes in total. Exactly one
    /// of them is granted, as an exclusive lock, and `config.key` of the response names it. Counts
    /// against the quota like one key.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(default = "Option::default", deserialize_with = "key_array")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<Vec<String>>, min_items = 2, max_items = 64))]
    pub any_of: Option<Vec<S>>,
    /// The lease duration in ms, counted from the grant: 1 ms to 366 days, 10 s by default. A lease
    /// above 24 h requires an exclusive lock and the `long_lease` permission.
    #[serde(rename = "lease", skip_serializing_if = "Option::is_none")]
    #[serde(default, deserialize_with = "millis::<1, LONG_LEASE_MS_MAX, _>")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<u64>, minimum = 1, maximum = 31622400000_u64))]
    pub lease_ms: Option<u64>,
    /// Instead of `lease`: if true, the lock is held until it is released. Has the requirements of
    /// a lease above 24 h, and cannot be combined with `maxHold`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[serde(deserialize_with = "flag")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<bool>))]
    pub no_expiry: bool,
    /// The number of retries, up to 1000. The request waits in the queue for up to `retryAttempts`
    /// x `retryDelay` ms, plus jitter. With 0 it fails immediately if the lock is held. The default
    /// is 10.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(default, deserialize_with = "number::<0, 1000, _, _>")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<u64>, maximum = 1000))]
    pub retry_attempts: Option<u32>,
    /// The delay before each retry, up to 60000 ms. The default is 500.
    #[serde(rename = "retryDelay", skip_serializing_if = "Option::is_none")]
    #[serde(default, deserialize_with = "millis::<0, 60_000, _>")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<u64>, maximum = 60000))]
    pub retry_delay_ms: Option<u64>,
    /// The maximum random addition to each retry delay, up to 60000 ms. The default is 0.
    #[serde(rename = "retryJitter", skip_serializing_if = "Option::is_none")]
    #[serde(default, deserialize_with = "millis::<0, 60_000, _>")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<u64>, maximum = 60000))]
    pub retry_jitter_ms: Option<u64>,
    /// The holder's secret id, required to extend or release the lock: 1 to 128 visible ASCII
    /// characters. The default is a new `UUIDv7`.
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>, min_length = 1, max_length = 128, pattern = "^[!-~]+$"))]
    pub uuid: Option<S>,
    /// If true, most errors are returned with HTTP status 200.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[serde(deserialize_with = "flag")]
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::soft_fail))]
    pub soft_fail: bool,
    /// If true, no shared request overtakes an exclusive request while this request waits. All
    /// other waiters are granted the lock in the order of their arrival, with or without `fifo`.
    #[serde(default, deserialize_with = "flag")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<bool>))]
    pub fifo: bool,
    /// An owner label shown to other clients while this uuid holds or waits for the lock: 1 to 128
    /// bytes of UTF-8 without control characters. Later requests with the same uuid do not change
    /// it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>, min_length = 1, max_length = 128, pattern = "^[^\\u0000-\\u001f\\u007f-\\u009f]+$"))]
    pub owner: Option<S>,
    /// A JSON object shown to other clients: at most 1024 bytes in compact form.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<std::collections::HashMap<String, serde_json::Value>>))]
    pub metadata: Option<M>,
    /// The lock mode. The default is exclusive.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(schema_with = mode))]
    pub mode: Option<Mode>,
    /// Makes the key a semaphore with this total number of permits, 1 to 1000000. The key remains a
    /// semaphore while it has holders or waiters.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(default, deserialize_with = "number::<1, 1_000_000, _, _>")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<u32>, minimum = 1, maximum = 1000000))]
    pub limit: Option<u32>,
    /// The number of semaphore permits to acquire, 1 to `limit`. Requires `limit`. The default is
    /// 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(default, deserialize_with = "number::<1, 1_000_000, _, _>")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<u32>, minimum = 1, maximum = 1000000))]
    pub permits: Option<u32>,
    /// The maximum time that the lock can be held, including extensions, in ms: at least `lease`,
    /// and at most 366 days.
    #[serde(rename = "maxHold", skip_serializing_if = "Option::is_none")]
    #[serde(default, deserialize_with = "millis::<1, LONG_LEASE_MS_MAX, _>")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<u64>, minimum = 1, maximum = 31622400000_u64))]
    pub max_hold_ms: Option<u64>,
    /// The time for which the lock stays unavailable after the lease expires, up to 60000 ms. This
    /// lets the in-flight work of a failed client finish. Exclusive locks only; does not apply
    /// after a release. The default is 0.
    #[serde(rename = "lockDelay", skip_serializing_if = "Option::is_none")]
    #[serde(default, deserialize_with = "millis::<0, 60_000, _>")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<u64>, maximum = 60000))]
    pub lock_delay_ms: Option<u64>,
    /// Instead of `lease`: a session id. The lock is held until it is released, or the session is
    /// closed or expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>))]
    pub session: Option<S>,
    /// Instead of `retryAttempts`, `retryDelay` and `retryJitter`: the maximum time to wait for the
    /// lock, up to 600000 ms, or 60000 ms with `keys`. With 0 the request fails immediately if the
    /// lock is held.
    #[serde(rename = "wait", skip_serializing_if = "Option::is_none")]
    #[serde(default, deserialize_with = "millis::<0, 600_000, _>")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<u64>, maximum = 600000))]
    pub wait_ms: Option<u64>,
    /// If true, the request only returns the grant that `uuid` already holds, and otherwise fails
    /// with `grant_ended`. It never makes a new grant, and never waits. Requires `uuid`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[serde(deserialize_with = "flag")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<bool>))]
    pub adopt: bool,
    /// The fencing token that the adopted grant must have. Requires `adopt`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(default, deserialize_with = "number::<1, FENCING_TOKEN_MAX, _, _>")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<u64>, minimum = 1, maximum = 9007199254740991_u64))]
    pub fencing_token: Option<u64>,
}

impl AcquireRequest {
    /// Creates a request for an exclusive lock that waits up to 5 s. `lease` must be 1 ms to 24 h,
    /// or up to 366 days with the `long_lease` permission.
    pub fn new(key: impl Into<String>, lease: Duration) -> Self {
        let request = Self {
            key: Some(key.into()),
            lease_ms: Some(u64::try_from(lease.as_millis()).unwrap_or(u64::MAX)),
            ..Self::default()
        };
        request.with_wait(Wait::default())
    }

    /// Creates a request for an exclusive lock that is tied to a session instead of a lease.
    pub fn in_session(key: impl Into<String>, session: &str) -> Self {
        Self {
            lease_ms: None,
            session: Some(session.to_owned()),
            ..Self::new(key, Duration::ZERO)
        }
    }

    /// Sets the maximum time to wait if the lock is held.
    #[must_use]
    pub fn with_wait(self, wait: Wait) -> Self {
        Self {
            retry_attempts: Some(wait.retry_attempts),
            retry_delay_ms: Some(wait.retry_delay_ms),
            retry_jitter_ms: Some(wait.retry_jitter_ms),
            wait_ms: None,
            ..self
        }
    }

    /// Returns the keys in `keys`, `any_of` or `key`, whichever is set.
    pub fn all_keys(&self) -> &[String] {
        let several = self.keys.as_deref().or(self.any_of.as_deref());
        several.unwrap_or(self.key.as_slice())
    }
}

impl<S, M> AcquireRequest<S, M> {
    /// Returns the maximum time to wait if the lock is held.
    pub fn wait(&self) -> Wait {
        if let Some(wait_ms) = self.wait_ms {
            return Wait::lasting(Duration::from_millis(wait_ms));
        }
        let default = Wait::default();
        Wait {
            retry_attempts: self.retry_attempts.unwrap_or(default.retry_attempts),
            retry_delay_ms: self.retry_delay_ms.unwrap_or(default.retry_delay_ms),
            retry_jitter_ms: self.retry_jitter_ms.unwrap_or(default.retry_jitter_ms),
        }
    }
}

#[cfg(feature = "openapi")]
fn mode() -> utoipa::openapi::Object {
    crate::schema::nullable(Mode::schema())
}

/// A request to change a lease. It requires `uuid`, either `key` or `keys`, and one of `extendBy`,
/// `atLeast`, `lease` and `noExpiry`. The requested lease must not exceed 24 h, or 366 days for an
/// exclusive lock and an API key with the `long_lease` permission.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(examples(json!({ "key": "nightly-report", "uuid": "01920000-0000-7000-8000-000000000000", "extendBy": 30000 })), bound = ""))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ExtendRequest<S = String> {
    /// The lock key. For a multi-key lock, any one of its keys. For a pool, the granted member.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>, min_length = 1, max_length = 512, pattern = "^[^\\u0000-\\u001f\\u007f-\\u009f]+$"))]
    pub key: Option<S>,
    /// Instead of `key`: all keys of a multi-key lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(default = "Option::default", deserialize_with = "key_array")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<Vec<String>>, min_items = 2, max_items = 64))]
    pub keys: Option<Vec<S>>,
    /// The uuid that holds the lock.
    #[cfg_attr(feature = "openapi", schema(value_type = String, min_length = 1, max_length = 128, pattern = "^[!-~]+$"))]
    pub uuid: S,
    /// The fencing token of the grant. If the uuid now holds another grant of the lock, the request
    /// fails with `grant_ended` and changes nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(default, deserialize_with = "number::<1, FENCING_TOKEN_MAX, _, _>")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<u64>, minimum = 1, maximum = 9007199254740991_u64))]
    pub fencing_token: Option<u64>,
    /// The time to add to the remaining lease, in ms. A lease without expiry does not change.
    #[serde(rename = "extendBy", skip_serializing_if = "Option::is_none")]
    #[serde(default, deserialize_with = "millis::<1, LONG_LEASE_MS_MAX, _>")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<u64>, minimum = 1, maximum = 31622400000_u64))]
    pub extend_by_ms: Option<u64>,
    /// Instead of `extendBy`: the remaining lease becomes at least this many ms, or lasts until the
    /// end of `maxHold` if that is earlier. A longer lease does not change. Use it to renew a lock,
    /// because it can be repeated without an idempotency key.
    #[serde(rename = "atLeast", skip_serializing_if = "Option::is_none")]
    #[serde(default, deserialize_with = "millis::<1, LONG_LEASE_MS_MAX, _>")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<u64>, minimum = 1, maximum = 31622400000_u64))]
    pub at_least_ms: Option<u64>,
    /// Instead of `extendBy`: the new remaining lease in ms, which may be shorter than the current
    /// one.
    #[serde(rename = "lease", skip_serializing_if = "Option::is_none")]
    #[serde(default, deserialize_with = "millis::<1, LONG_LEASE_MS_MAX, _>")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<u64>, minimum = 1, maximum = 31622400000_u64))]
    pub lease_ms: Option<u64>,
    /// Instead of `extendBy`: if true, the lease no longer expires.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[serde(deserialize_with = "flag")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<bool>))]
    pub no_expiry: bool,
    /// Starts, renews or ends a stage of the grant. Requires `atLeast`, and cluster version 6.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<StageRequest>))]
    pub stage: Option<StageRequest<S>>,
    /// If true, most errors are returned with HTTP status 200.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[serde(deserialize_with = "flag")]
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::soft_fail))]
    pub soft_fail: bool,
}

/// A request to release a lock or cancel a wait. `uuid` and either `key` or `keys` are required.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(examples(json!({ "key": "nightly-report", "uuid": "01920000-0000-7000-8000-000000000000" })), bound = ""))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ReleaseRequest<S = String> {
    /// The lock key. For a multi-key lock, any one of its keys. For a pool, any member.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>, min_length = 1, max_length = 512, pattern = "^[^\\u0000-\\u001f\\u007f-\\u009f]+$"))]
    pub key: Option<S>,
    /// Instead of `key`: all keys of a multi-key lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(default = "Option::default", deserialize_with = "key_array")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<Vec<String>>, min_items = 2, max_items = 64))]
    pub keys: Option<Vec<S>>,
    /// The uuid that holds or waits for the lock.
    #[cfg_attr(feature = "openapi", schema(value_type = String, min_length = 1, max_length = 128, pattern = "^[!-~]+$"))]
    pub uuid: S,
    /// The fencing token of the grant. If the uuid now holds another grant of the lock, or waits
    /// for it, the request fails with `grant_ended` and changes nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(default, deserialize_with = "number::<1, FENCING_TOKEN_MAX, _, _>")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<u64>, minimum = 1, maximum = 9007199254740991_u64))]
    pub fencing_token: Option<u64>,
    /// Delays the next grant: no client can acquire the lock for this many ms, whatever its lease
    /// was. The delay ends early with the lock's `maxHold` or session. More than 24 h, up to 366
    /// days, requires an exclusive lock without a session, and the `long_lease` permission. The
    /// releasing client stops holding the lock immediately.
    #[serde(rename = "after", skip_serializing_if = "Option::is_none")]
    #[serde(default, deserialize_with = "millis::<0, LONG_LEASE_MS_MAX, _>")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<u64>, minimum = 0, maximum = 31622400000_u64))]
    pub after_ms: Option<u64>,
    /// The result of the work that the lock protected, for the lock's history.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::outcome))]
    pub outcome: Option<JobOutcome>,
    /// A note on `outcome`, which it requires: 1 to 256 bytes of UTF-8 without control characters.
    /// Every client that can read the lock sees it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>, min_length = 1, max_length = 256, pattern = "^[^\\u0000-\\u001f\\u007f-\\u009f]+$"))]
    pub outcome_message: Option<S>,
    /// The caller's stage, which ends with the grant. Without it, a release during a stage takes
    /// effect when that stage ends or lapses. Requires cluster version 6.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<StageName>))]
    pub stage: Option<StageName<S>>,
    /// If true, most errors are returned with HTTP status 200.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[serde(deserialize_with = "flag")]
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::soft_fail))]
    pub soft_fail: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_acquire_has_the_field_names_of_the_api() {
        let acquire = AcquireRequest {
            uuid: Some("u".into()),
            ..AcquireRequest::new("k", Duration::from_secs(5))
        };
        assert_eq!(
            serde_json::to_string(&acquire).unwrap(),
            r#"{"key":"k","lease":5000,"retryAttempts":10,"retryDelay":500,"retryJitter":0,"uuid":"u","fifo":false}"#
        );
    }
}
