//! Writes the request of `POST /v1/batch`, and splits its response into the replies of its calls.

use std::time::Duration;

use evermind_protocol::{BatchOp, BatchResult};
use http::Method;
use serde_json::value::RawValue;

use crate::transport::{CallSpec, Reply};

/// Returns the JSON of a [`BatchOperation`](evermind_protocol::BatchOperation). It is written by
/// hand, because the body is JSON already, and the other fields need no escaping.
pub(super) fn encode(spec: &CallSpec) -> Vec<u8> {
    let start: &[u8] = match spec.batch_op.expect("only batchable calls are queued") {
        BatchOp::Acquire => br#"{"op":"acquire","body":"#,
        BatchOp::Extend => br#"{"op":"extend","body":"#,
        BatchOp::Release => br#"{"op":"release","body":"#,
        BatchOp::KeepAlive => br#"{"op":"keepAlive","body":"#,
    };
    let body = spec.body.as_deref().unwrap_or(b"{}");
    let Some(operation) = &spec.operation else {
        return [start, body, b"}"].concat();
    };
    [
        start,
        body,
        br#","client":""#,
        operation.client().as_bytes(),
        br#"","operation":""#,
        operation.header().as_bytes(),
        br#""}"#,
    ]
    .concat()
}

/// Returns the request for these results of [`encode`].
pub(super) fn join<'a>(operations: impl Iterator<Item = &'a [u8]>) -> CallSpec {
    let operations = operations.collect::<Vec<_>>().join(&b',');
    CallSpec {
        body: Some([b"[", operations.as_slice(), b"]"].concat().into()),
        ..CallSpec::new(Method::POST, "/v1/batch")
    }
}

/// Returns the reply of each of the `count` calls of a batch, with the times of the whole request.
/// Returns `None` unless the response is a 200 with an array of exactly `count` results.
pub(super) fn split(batch: &Reply, count: usize) -> Option<impl Iterator<Item = Reply>> {
    let results: Vec<BatchResult<&RawValue>> = serde_json::from_slice(&batch.body).ok()?;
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
    (batch.status == 200 && results.len() == count).then(|| results.into_iter().map(reply))
}
