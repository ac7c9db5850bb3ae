//! Reads a request's body: plain JSON, limited in size and time.

use std::pin::pin;
use std::time::Duration;

use axum::body::{Body, HttpBody};
use bytes::{Bytes, BytesMut};
use evermind_protocol::{BODY_BYTES_MAX, Code};
use http::header::{CONTENT_ENCODING, CONTENT_TYPE, EXPECT};
use http::{HeaderMap, Request};
use http_body_util::BodyExt;

use super::timeout::poll_or_timeout;
use crate::contract::problem::Problem;
use crate::limits::DISCARD_BYTES_MAX;

/// Returns the whole body of `request`, or fails with 415, 413 or 408.
pub(crate) async fn take(request: Request<Body>, timeout: Duration) -> Result<Bytes, Problem> {
    let (head, body) = request.into_parts();
    read(&head.headers, body, timeout).await
}

/// Returns the whole body, or fails with 415, 413 or 408.
pub(crate) async fn read(
    headers: &HeaderMap,
    body: Body,
    timeout: Duration,
) -> Result<Bytes, Problem> {
    plain_json(headers)?;
    // With `Expect: 100-continue` the client has not sent the body yet.
    let expects_continue = headers.contains_key(EXPECT);
    let collecting = pin!(collect(body, expects_continue));
    match poll_or_timeout(timeout, collecting).await {
        Some(read) => read,
        None => Err(Problem::new(
            Code::RequestTimeout,
            format!("the body must arrive within {} s", timeout.as_secs_f64()),
        )
        .closing()),
    }
}

async fn collect(mut body: Body, expects_continue: bool) -> Result<Bytes, Problem> {
    if body.size_hint().lower() > BODY_BYTES_MAX as u64 {
        return Err(too_large(body, 0, expects_continue).await);
    }
    // Most bodies are one frame, which is then not copied.
    let mut first = Bytes::new();
    let mut joined = BytesMut::new();
    let mut length = 0;
    while let Some(frame) = body.frame().await {
        // The client disconnected, or its chunks are malformed.
        let frame = frame.map_err(|error| {
            Problem::invalid(format!("the body could not be read: {error}")).closing()
        })?;
        let Ok(data) = frame.into_data() else {
            continue;
        };
        length += data.len();
        if length > BODY_BYTES_MAX {
            return Err(too_large(body, length, expects_continue).await);
        }
        if length == data.len() {
            first = data;
            continue;
        }
        if joined.is_empty() {
            joined.extend_from_slice(&first);
        }
        joined.extend_from_slice(&data);
    }
    Ok(if joined.is_empty() {
        first
    } else {
        joined.freeze()
    })
}

/// Discards the rest of an oversized body, up to a limit. Closing a connection with unread data
/// sends a TCP reset, which could destroy the response.
async fn too_large(mut body: Body, read: usize, expects_continue: bool) -> Problem {
    let problem = Problem::new(
        Code::BodyTooLarge,
        format!("the body must be at most {BODY_BYTES_MAX} bytes"),
    )
    .closing();
    let mut left = DISCARD_BYTES_MAX.saturating_sub(read);
    if expects_continue || body.size_hint().lower() > left as u64 {
        return problem;
    }
    while let Some(Ok(frame)) = body.frame().await {
        let length = frame.data_ref().map_or(0, Bytes::len);
        if length > left {
            break;
        }
        left -= length;
    }
    problem
}

/// Accepts `application/json` in UTF-8, not compressed.
fn plain_json(headers: &HeaderMap) -> Result<(), Problem> {
    let unsupported = |detail| Err(Problem::new(Code::UnsupportedMediaType, detail));
    if headers.contains_key(CONTENT_ENCODING) {
        return unsupported(
            "the header Content-Encoding is not supported: send the body uncompressed",
        );
    }
    let mut values = headers.get_all(CONTENT_TYPE).iter();
    let (Some(value), None) = (values.next(), values.next()) else {
        return unsupported("exactly one header Content-Type is required, with application/json");
    };
    if value == "application/json" {
        return Ok(());
    }
    let mut parts = value.to_str().unwrap_or_default().split(';').map(str::trim);
    if !parts
        .next()
        .unwrap_or_default()
        .eq_ignore_ascii_case("application/json")
    {
        return unsupported("the header Content-Type must be application/json");
    }
    // JSON has no parameters (RFC 8259, section 11), but many clients send the charset.
    for parameter in parts {
        let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
        let utf8 = value.trim_matches('"').eq_ignore_ascii_case("utf-8");
        if name.eq_ignore_ascii_case("charset") && !utf8 {
            return unsupported("the charset of the body must be utf-8");
        }
    }
    Ok(())
}
