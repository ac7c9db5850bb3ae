//! Lock events.

use serde::{Deserialize, Serialize};

use crate::freezes::Freeze;
use crate::job_outcome::JobOutcome;
use crate::lock_mode::LockMode;
use crate::metadata::Metadata;
use crate::string_enum::string_enum;

string_enum! {
    /// The event type.
    EventType {
        /// The lock was already held when the stream started. Sent only with `snapshot=true`.
        Held = "held",
        /// The lock was granted.
        Granted = "granted",
        /// The holder released the lock.
        Released = "released",
        /// Work under the lock has ended with `outcome`, and the lock is not free: the release had
        /// `after`, or a stage has ended and kept its grant.
        Finished = "finished",
        /// The holder's lease expired.
        Expired = "expired",
        /// The lock was force-released.
        ForceReleased = "force_released",
        /// A request joined the queue.
        Queued = "queued",
        /// A request left the queue without getting the lock.
        WaitEnded = "wait_ended",
        /// The `lockDelay` after an expired lease has ended, so the lock can be granted again.
        DelayEnded = "delay_ended",
        /// An exclusive grant became a shared one.
        Downgraded = "downgraded",
        /// The limit of a semaphore was changed to `limit`.
        LimitChanged = "limit_changed",
        /// A freeze that covers a watched key was added or changed.
        Frozen = "frozen",
        /// A freeze that covered a watched key was removed, or has expired.
        Unfrozen = "unfrozen",
        /// A lease was extended. Sent only if requested in the `types` parameter.
        Extended = "extended",
        /// A session expired or was closed. Sent only if requested in the `types` parameter.
        SessionEnded = "session_ended",
        /// A heartbeat: all events up to its `cursor` have been sent.
        Progress = "progress",
        /// Events were lost because the client fell too far behind. The stream closes.
        Lagged = "lagged",
        /// The API key is no longer valid. The stream closes.
        Error = "error",
    }
}

string_enum! {
    /// The reason for a `wait_ended`, `session_ended` or `unfrozen` event, or for the end of a
    /// history record.
    EndReason {
        /// The wait timed out.
        WindowPassed = "window_passed",
        /// The waiter cancelled its wait with a release, or the holder released the lock.
        Released = "released",
        /// The waiter was disconnected for too long.
        Disconnected = "disconnected",
        /// An operator evicted the waiter.
        Evicted = "evicted",
        /// The waiter's licence has expired or was revoked.
        KeyRevoked = "key_revoked",
        /// The waiter's session expired or was closed.
        SessionEnded = "session_ended",
        /// The semaphore's limit was lowered below the requested number of permits.
        LimitLowered = "limit_lowered",
        /// The waiter was granted another member of its pool.
        OtherMember = "other_member",
        /// The session, the lease or the freeze expired.
        Expired = "expired",
        /// The session was closed.
        Closed = "closed",
        /// The session was closed by an operator, or by an API key with the `force` permission.
        ForceClosed = "force_closed",
        /// The freeze was removed.
        Removed = "removed",
        /// The lock was force-released. Only in history records.
        ForceReleased = "force_released",
    }
}

/// The caller and the reason of a forced release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Forced {
    /// The subject of the caller's token, or else the name of its API key or admin token.
    pub by: String,
    /// The reason that was given. Absent if the lock's session was closed by force.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub reason: Option<String>,
}

impl std::fmt::Display for Forced {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let reason = self.reason.as_deref().unwrap_or("its session was closed");
        write!(f, "by {}: {reason}", self.by)
    }
}

/// A change to a lock, or a control message in an event stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(bound = ""))]
#[serde(rename_all = "camelCase")]
pub struct LockEvent<S = String, M = Metadata> {
    /// The event type.
    #[serde(rename = "type")]
    #[cfg_attr(feature = "openapi", schema(schema_with = EventType::schema))]
    pub kind: EventType,
    /// The position of this event. Pass it as `after` to resume the stream on any node. Absent from
    /// `held`, `lagged` and `error` events.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub cursor: Option<String>,
    /// The tenant (lock namespace) that the lock belongs to. Set only on the admin stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub identity: Option<S>,
    /// The lock key. Absent from control messages, and from the events of sessions and freezes.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub key: Option<S>,
    /// The fencing token of the grant that the event is about.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub fencing_token: Option<u64>,
    /// The waiter's ticket (queue sequence number). Set on `queued` and `wait_ended` events, and on
    /// `granted` if the request waited.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub ticket: Option<u64>,
    /// The reason for a `wait_ended`, `session_ended` or `unfrozen` event.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(schema_with = EndReason::schema))]
    pub reason: Option<EndReason>,
    /// The remaining lease in ms. Set on `held` events.
    #[serde(rename = "expiresIn", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub expires_in_ms: Option<u64>,
    /// True if the lease never expires. `expiresIn` is then 31622400000 (366 days), a lower bound.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_expiry: bool,
    /// Set on `frozen` and `unfrozen` events: the freeze, as of the event.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Freeze))]
    pub freeze: Option<Freeze>,
    /// Set on a `finished` event, and on a `released` event if the release had an outcome.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(schema_with = JobOutcome::schema))]
    pub outcome: Option<JobOutcome>,
    /// The holder's note on `outcome`, if it sent one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub outcome_message: Option<S>,
    /// Set on a `force_released` event, from cluster version 6.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Forced))]
    pub forced: Option<Forced>,
    /// The time in the queue, in ms. Set on `wait_ended`, and on `granted` if the request waited.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub waited_ms: Option<u64>,
    /// The time for which the lock was held, in ms. Set on `finished`, and on the event that ends a
    /// grant.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub held_ms: Option<u64>,
    /// The client's owner label, if it sent one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub owner: Option<S>,
    /// The client's metadata, if it sent any.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = std::collections::HashMap<String, serde_json::Value>))]
    pub metadata: Option<M>,
    /// The lock mode or the number of semaphore permits that was requested.
    #[serde(flatten)]
    pub mode: LockMode,
    /// The time of the event on the cluster's replicated clock, in ms. This is not a wall-clock
    /// time: only differences are meaningful.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub cluster_ms: Option<u64>,
    /// Set on `error` events: the HTTP status of the authentication failure, 401 or 403.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub status: Option<u16>,
}

impl<S, M> LockEvent<S, M> {
    /// Creates an event with no optional field set.
    pub fn new(kind: EventType) -> Self {
        Self {
            kind,
            cursor: None,
            identity: None,
            key: None,
            fencing_token: None,
            ticket: None,
            reason: None,
            expires_in_ms: None,
            no_expiry: false,
            freeze: None,
            outcome: None,
            outcome_message: None,
            forced: None,
            waited_ms: None,
            held_ms: None,
            owner: None,
            metadata: None,
            mode: LockMode::default(),
            cluster_ms: None,
            status: None,
        }
    }
}

/// The response to a long poll for events.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = LockEvents, bound = ""))]
pub struct EventsPage<E = LockEvent> {
    /// The events, oldest first. Empty if none occurred before the timeout.
    #[cfg_attr(feature = "openapi", schema(value_type = Vec<LockEvent>))]
    pub events: Vec<E>,
    /// The `after` parameter for the next request.
    pub cursor: String,
    /// The current cluster time in ms, with which a client can date the events. Cluster time skips
    /// an outage, so this estimate can be too high until the first event after one.
    #[serde(rename = "clusterMs", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub cluster_ms: Option<u64>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_from_a_newer_server_is_accepted() {
        let text = r#"{"type":"moved","reason":"rebalanced","mode":"intent","shard":[1]}"#;
        let event: LockEvent = serde_json::from_str(text).unwrap();
        assert_eq!(event.kind, EventType::Other("moved".to_owned()));
        assert_eq!(event.reason.unwrap().as_str(), "rebalanced");
    }
}
