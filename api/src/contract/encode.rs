//! Builds JSON responses.

use axum::body::Body;
use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderName, HeaderValue, Response};
use serde::Serialize;

/// The header with the index of the Raft log entry that produced a response.
pub(crate) const LOG_INDEX: HeaderName = HeaderName::from_static("evermind-log-index");
/// The header that disables response buffering in nginx, with the value `no`.
pub(crate) const BUFFERING: HeaderName = HeaderName::from_static("x-accel-buffering");

pub(crate) fn json_bytes(body: &impl Serialize) -> Bytes {
    // Large enough for any response to a lock operation, which avoids reallocations.
    let mut text = Vec::with_capacity(512);
    // Only a map with keys that are not strings, or a failing `Serialize`, can fail here.
    serde_json::to_writer(&mut text, body).expect("response types always serialize to JSON");
    Bytes::from(text)
}

pub(crate) fn ok(body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    // The server adds up to 9 headers, and a map grows for the first time at 7.
    response.headers_mut().reserve(10);
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

pub(crate) fn json(body: &impl Serialize) -> Response<Body> {
    ok(Body::from(json_bytes(body)))
}
