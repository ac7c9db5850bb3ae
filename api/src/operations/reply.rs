//! The result of a successful operation, as a response or as part of a batch.

use axum::body::Body;
use bytes::Bytes;
use evermind_protocol::BatchResult;
use http::{HeaderName, HeaderValue, Response};
use serde::Serialize;

use crate::contract::encode::{json_bytes, ok};
use crate::request::respond::decided;

const ADVICE: HeaderName = HeaderName::from_static("evermind-advice");

/// The result of a successful operation.
pub(crate) struct Reply<T> {
    pub(crate) body: T,
    /// The index of the Raft log entry that decided the operation.
    pub(crate) log_index: u64,
    /// The value of the `Evermind-Advice` header.
    pub(crate) advice: Option<String>,
}

impl<T> Reply<T> {
    pub(crate) fn new(log_index: u64, body: T) -> Self {
        Self {
            body,
            log_index,
            advice: None,
        }
    }

    /// Builds the result for a batch. `wrap` converts the body.
    pub(crate) fn result<U>(self, status: u16, wrap: impl FnOnce(T) -> U) -> BatchResult<U> {
        BatchResult {
            status,
            body: wrap(self.body),
            log_index: Some(self.log_index),
            retry_after_s: None,
            advice: self.advice,
        }
    }
}

impl<T: Serialize> Reply<T> {
    /// Builds the response to a single request. `wrap` turns the JSON text into the response body.
    pub(crate) fn respond(&self, wrap: impl FnOnce(Bytes) -> Body) -> Response<Body> {
        let mut response = ok(wrap(json_bytes(&self.body)));
        if let Some(Ok(advice)) = self.advice.as_deref().map(HeaderValue::from_str) {
            response.headers_mut().insert(ADVICE, advice);
        }
        decided(self.log_index, response)
    }
}
