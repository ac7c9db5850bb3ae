//! `Prefer: respond-async` (RFC 7240, section 4.1): sends the head of a release's response as soon
//! as the node has accepted the release, and the body after the commit.
//!
//! The handler runs to its end in either case, so the access log, the metrics and the limits see
//! the same request as without the header.

use std::future::poll_fn;
use std::ops::ControlFlow::{Break, Continue};
use std::task::Poll;

use axum::body::Body;
use evermind_protocol::headers::{ACCEPTED_AT, PREFER, PREFERENCE_APPLIED, RESPOND_ASYNC};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use http::{HeaderValue, Request, Response, StatusCode, Version};

use crate::contract::encode::{BUFFERING, ok};
use crate::request::acceptance::Acceptance;

/// Returns `true` if the request has the preference. HTTP/1.0 has no chunked encoding, and could
/// not tell a complete body from a broken connection.
pub(super) fn is_requested(request: &Request<Body>) -> bool {
    let values = request.headers().get_all(PREFER).iter();
    let mut names = values
        // Every other part is a quoted value, which may contain commas.
        .flat_map(|value| value.to_str().unwrap_or_default().split('"').step_by(2))
        .flat_map(|unquoted| unquoted.split(','))
        .filter_map(|preference| preference.split([';', '=']).next());
    names.any(|name| name.trim().eq_ignore_ascii_case(RESPOND_ASYNC))
        && request.version() >= Version::HTTP_11
}

/// Returns the response of `handler`, unless `acceptance` completes first. Then returns a 202 whose
/// body runs the rest of the handler.
pub(super) async fn respond(
    mut handler: BoxFuture<'static, Response<Body>>,
    acceptance: Acceptance,
) -> Response<Body> {
    // Only the handler completes the acceptance, so no other waker is needed.
    let finished = poll_fn(|cx| match handler.poll_unpin(cx) {
        Poll::Ready(response) => Poll::Ready(Break(response)),
        Poll::Pending => acceptance
            .complete()
            .map_or(Poll::Pending, |at| Poll::Ready(Continue(at))),
    });
    let at = match finished.await {
        Break(response) => return response,
        Continue(at) => format!("{}/{}", at.log_index, at.cluster_ms),
    };
    let body = handler.map(|response| response.into_body().into_data_stream());
    let mut response = ok(Body::from_stream(body.flatten_stream()));
    *response.status_mut() = StatusCode::ACCEPTED;
    let headers = response.headers_mut();
    // Otherwise nginx holds the head back until the body arrives.
    headers.insert(BUFFERING, HeaderValue::from_static("no"));
    headers.insert(PREFERENCE_APPLIED, HeaderValue::from_static(RESPOND_ASYNC));
    headers.insert(
        ACCEPTED_AT,
        HeaderValue::try_from(at).expect("digits and a slash"),
    );
    response
}
