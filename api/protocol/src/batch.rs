//! Batches: many operations in one request to `POST /v1/batch`.
//!
//! The request is a JSON array of [`BatchOperation`]. The response is an array of [`BatchResult`],
//! in the same order.

use serde::de::value::StrDeserializer;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use crate::request_fields::Text;

/// The maximum number of operations in one batch.
pub const BATCH_OPERATIONS_MAX: usize = 256;

/// The maximum size of a request body in bytes, for a batch as for any other request.
pub const BODY_BYTES_MAX: usize = 64 * 1024;

/// The single request that an operation of a batch stands for: `/lock/acquire`, `/lock/extend`,
/// `/lock/release` or `/v1/sessions/keepalive`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
pub enum BatchOp {
    /// `POST /lock/acquire`.
    Acquire,
    /// `POST /lock/extend`.
    Extend,
    /// `POST /lock/release`.
    Release,
    /// `POST /v1/sessions/keepalive`.
    KeepAlive,
}

/// One operation of a batch. To deduplicate retries, set either `idempotencyKey`, or both `client`
/// and `operation`. A keep-alive ignores all three.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(bound = ""))]
#[cfg_attr(feature = "openapi", schema(examples(json!({ "op": "acquire", "body": { "key": "nightly-report", "lease": 30000 } }))))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct BatchOperation<B = Value, S = String> {
    /// The type of the operation.
    #[serde(deserialize_with = "op")]
    pub op: BatchOp,
    /// The body of the single request: an `AcquireRequest`, `ExtendRequest`, `ReleaseRequest` or
    /// `SessionIdRequest`.
    #[cfg_attr(feature = "openapi", schema(value_type = std::collections::HashMap<String, serde_json::Value>))]
    pub body: B,
    /// The value of the single request's `Evermind-Client` header: 32 hexadecimal digits.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>))]
    pub client: Option<S>,
    /// The value of the single request's `Evermind-Operation` header:
    /// `SEQUENCE/MARK[;FIRST-LAST,…][;open][;close]`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>))]
    pub operation: Option<S>,
    /// The value of the single request's `Idempotency-Key` header.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>))]
    pub idempotency_key: Option<S>,
}

/// Accepts only a string. A derived enum also accepts an object such as `{"acquire":null}`.
fn op<'de, D: Deserializer<'de>>(input: D) -> Result<BatchOp, D::Error> {
    BatchOp::deserialize(StrDeserializer::new(&Text::deserialize(input)?))
}

/// The result of one operation of a batch: the status, body and headers of the response to the
/// single request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(bound = ""))]
#[serde(rename_all = "camelCase")]
pub struct BatchResult<B = Value> {
    /// The HTTP status of the single response, or 202 for an acquire that has to wait for the lock.
    /// After 202, send the acquire to `/lock/acquire` within 1 s, with the same body and the same
    /// `operation` or `idempotencyKey`. It then keeps its queue position.
    pub status: u16,
    /// The body of the single response. With status 202 it is `{"queued":true}`.
    #[cfg_attr(feature = "openapi", schema(value_type = std::collections::HashMap<String, serde_json::Value>))]
    pub body: B,
    /// The `Evermind-Log-Index` header: the index of the Raft log entry that produced the result.
    /// Absent if the operation did not reach the log, or if its outcome is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log_index: Option<u64>,
    /// The `Retry-After` header: the time to wait before a retry, in seconds.
    #[serde(rename = "retryAfter", skip_serializing_if = "Option::is_none")]
    pub retry_after_s: Option<u64>,
    /// The `Evermind-Advice` header of a grant: a recommended lease in ms, such as `lease=30000`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub advice: Option<String>,
}

/// The `status` of a [`BatchResult`] for an acquire that has to wait for the lock.
pub const STATUS_QUEUED: u16 = 202;
