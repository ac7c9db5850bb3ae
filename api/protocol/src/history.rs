//! The recent grants and waits of locks.

use serde::{Deserialize, Serialize};

use crate::events::EndReason;
use crate::freezes::FreezeTarget;
use crate::job_outcome::JobOutcome;
use crate::lock_mode::LockMode;
use crate::metadata::Metadata;

/// One request for one lock: its wait, if it waited, and its grant, if it got the lock. The fields
/// that end in `Ms` are cluster times, like `clusterMs` of an event.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
pub struct HistoryRecord {
    /// The lock key. A request for several keys has one record for each key.
    pub key: String,
    /// The client's owner label, if it sent one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub owner: Option<String>,
    /// The fencing token, if the lock was granted.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub fencing_token: Option<u64>,
    /// The waiter's ticket, if the request waited. May be absent if the lock was granted before
    /// `completeSinceMs`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub ticket: Option<u64>,
    /// The lock mode or the number of semaphore permits that was requested.
    #[serde(flatten)]
    pub mode: LockMode,
    /// The wall-clock time of the record's earliest cluster time, in RFC 3339 format.
    pub started_at: String,
    /// The time at which the request joined the queue. Set together with `ticket`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub queued_ms: Option<u64>,
    /// The time of the grant. Set together with `fencingToken`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub granted_ms: Option<u64>,
    /// The name of the caller that admitted the request during a freeze, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub admitted_by: Option<String>,
    /// The time at which an exclusive grant became a shared one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub downgraded_ms: Option<u64>,
    /// The time of a release with `after`. The work had finished then, but the lock stayed taken
    /// until `endedMs`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub released_ms: Option<u64>,
    /// The wall-clock time of `releasedMs`, in RFC 3339 format.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub released_at: Option<String>,
    /// The time at which the grant ended, or the wait ended without a grant. Absent while the
    /// request holds the lock or waits for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub ended_ms: Option<u64>,
    /// The wall-clock time of `endedMs`, in RFC 3339 format.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub ended_at: Option<String>,
    /// The reason for the end. Set together with `endedMs`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(schema_with = EndReason::schema))]
    pub end: Option<EndReason>,
    /// Set if `end` is `force_released`, from cluster version 6.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = crate::Forced))]
    pub forced: Option<crate::Forced>,
    /// The id of the API key or trust rule of the request, such as `key_7`. From cluster version 6.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub api_key: Option<String>,
    /// The time at which a stage failed, if `outcome` is that stage's. The grant may still last.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub stage_failed_ms: Option<u64>,
    /// The wall-clock time of `stageFailedMs`, in RFC 3339 format.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub stage_failed_at: Option<String>,
    /// The time at which the `lockDelay` after an expired lease ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub delay_ended_ms: Option<u64>,
    /// The outcome that the release reported, or else the failure of the grant's last stage.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(schema_with = JobOutcome::schema))]
    pub outcome: Option<JobOutcome>,
    /// The holder's note on `outcome`, if it sent one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub outcome_message: Option<String>,
    /// The metadata with which the lock was granted, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = std::collections::HashMap<String, serde_json::Value>))]
    pub metadata: Option<Metadata>,
    /// The number of acquires that were refused without a wait during the grant. Absent if 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub refused: Option<u64>,
}

impl HistoryRecord {
    /// Returns the wall-clock time of the failed stage, or else of the release, or else of the end,
    /// in RFC 3339 format.
    pub fn finished_at(&self) -> Option<&str> {
        let times = [&self.stage_failed_at, &self.released_at, &self.ended_at];
        times.into_iter().find_map(Option::as_deref)
    }

    /// Returns the record's earliest cluster time in ms, which corresponds to `started_at`.
    pub fn started_ms(&self) -> u64 {
        self.queued_ms
            .or(self.granted_ms)
            .or(self.ended_ms)
            .unwrap_or_default()
    }
}

/// The time for which one freeze was in force. The fields that end in `Ms` are cluster times.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
pub struct HistoryFreeze {
    /// The id of the freeze.
    pub id: String,
    /// The frozen key. Exactly one of `key` and `prefix` is set.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub key: Option<String>,
    /// The frozen prefix; empty for a freeze of every key.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub prefix: Option<String>,
    /// The latest reason for the freeze.
    pub reason: String,
    /// The latest owner of the freeze, if it had one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub owner: Option<String>,
    /// The time at which the freeze was added. It can be before `completeSinceMs`.
    pub started_ms: u64,
    /// The wall-clock time of `startedMs`, in RFC 3339 format. It is an estimate if the freeze is
    /// older than the history.
    pub started_at: String,
    /// The time at which the freeze ended. Absent while the freeze is in force.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub ended_ms: Option<u64>,
    /// The wall-clock time of `endedMs`, in RFC 3339 format.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub ended_at: Option<String>,
}

impl HistoryFreeze {
    /// Returns the keys that the freeze covered.
    pub fn target(&self) -> FreezeTarget<'_> {
        FreezeTarget::of(self.key.as_deref(), self.prefix.as_deref())
    }
}

/// A page of the history of a lock or a prefix. All pages of one listing show the state at the
/// first page's `eventCursor`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = History))]
#[serde(rename_all = "camelCase")]
pub struct HistoryPage {
    /// The open records by `grantedMs` or else `queuedMs`, and then the ended records by `endedMs`.
    /// Both are newest first.
    pub records: Vec<HistoryRecord>,
    /// The freezes that covered a requested key within the requested times, at most 1024: the
    /// freezes in force by `startedMs`, and then the ended freezes by `endedMs`, both newest first.
    /// Only the first page lists them, and they may be newer than `eventCursor`.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub freezes: Vec<HistoryFreeze>,
    /// The current cluster time in ms: the time of the last log entry, plus the time since the node
    /// applied that entry.
    pub cluster_ms: u64,
    /// The node's wall-clock time, in RFC 3339 format.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub now: Option<String>,
    /// The cluster time in ms from which the history is complete: every request that was queued,
    /// granted or ended at or after this time has a record. Older records may be missing. Of
    /// several pages, the highest value applies.
    pub complete_since_ms: u64,
    /// The wall-clock time of `completeSinceMs`, in RFC 3339 format.
    pub complete_since: String,
    /// The `after` parameter of `/v1/events` that yields exactly the events after this history.
    pub event_cursor: String,
    /// The `cursor` parameter for the next page, valid on any node. Absent from the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub cursor: Option<String>,
}
