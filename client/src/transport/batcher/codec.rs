//! Writes the request of `POST /v1/batch`, and splits its response into the replies of its calls.

use std::time::Duration;

use evermind_protocol::{BATCH_OPERATIONS_MAX, BODY_BYTES_MAX, BatchOp, BatchResult};
use http::Method;
use serde_json::value::RawValue;

use crate::transport::{Call, Reply};

/// The maximum number of calls in one request. A burst in one large batch passes through the client
/// and the nodes one after another; smaller batches keep them busy at the same time.
const OPERATIONS_MAX: usize = BATCH_OPERATIONS_MAX / 4;

/// A JSON array of [`BatchOperation`](evermind_protocol::BatchOperation). It is written by hand,
/// because the bodies are JSON already, and the other fields need no escaping.
#[derive(Default)]
pub(super) struct BatchBody {
    json: Vec<u8>,
    count: usize,
}

impl BatchBody {
    /// Appends a call. Returns `false`, and appends nothing, if the batch has no room for it.
    pub(super) fn push(&mut self, op: BatchOp, call: &Call) -> bool {
        let before = self.json.len();
        let mut write = |bytes: &[u8]| self.json.extend_from_slice(bytes);
        write(if before == 0 { b"[" } else { b"," });
        write(match op {
            BatchOp::Acquire => br#"{"op":"acquire","body":"#,
            BatchOp::Extend => br#"{"op":"extend","body":"#,
            BatchOp::Release => br#"{"op":"release","body":"#,
            BatchOp::KeepAlive => br#"{"op":"keepAlive","body":"#,
        });
        write(call.body.as_deref().unwrap_or(b"{}"));
        if let Some(operation) = &call.operation {
            write(br#","client":""#);
            write(operation.client().as_bytes());
            write(br#"","operation":""#);
            write(operation.header().as_bytes());
            write(b"\"");
        }
        write(b"}");
        // The closing bracket needs one more byte.
        if self.count == OPERATIONS_MAX || self.json.len() >= BODY_BYTES_MAX {
            self.json.truncate(before);
            return false;
        }
        self.count += 1;
        true
    }

    pub(super) fn into_call(mut self) -> Call {
        self.json.push(b']');
        Call {
            body: Some(self.json.into()),
            ..Call::new(Method::POST, "/v1/batch")
        }
    }
}

/// Returns the reply of each of the `count` calls of a batch, with the times of the whole request.
/// Fails unless the body is an array of exactly `count` results.
pub(super) fn split(batch: &Reply, count: usize) -> Result<Vec<Reply>, String> {
    let results: Vec<BatchResult<&RawValue>> = serde_json::from_slice(&batch.body)
        .map_err(|error| format!("invalid response to a batch: {error}"))?;
    if results.len() != count {
        let found = results.len();
        return Err(format!("{found} results for a batch of {count} operations"));
    }
    let reply = |result: BatchResult<&RawValue>| Reply {
        status: result.status,
        retry_after: result.retry_after_s.map(Duration::from_secs),
        location: None,
        body: batch.secrets.redact_body(
            result.status,
            batch.body.slice_ref(result.body.get().as_bytes()),
        ),
        secrets: batch.secrets.clone(),
        endpoint: batch.endpoint.clone(),
        ..*batch
    };
    Ok(results.into_iter().map(reply).collect())
}
