//! `Prefer: respond-async` (RFC 7240, section 4.1): sends the head of a response as soon as the
//! node has accepted a release or queued an acquire, and the outcome later, as the body.
//!
//! The handler runs to its end in either case, so the access log, the metrics and the limits see
//! the same request as without the header.

mod deferred_body;
mod heartbeat;

use std::future::poll_fn;
use std::ops::ControlFlow::{Break, Continue};
use std::sync::Arc;
use std::task::Poll;

use axum::body::Body;
use evermind_protocol::headers::{ACCEPTED_AT, PREFER, PREFERENCE_APPLIED, RESPOND_ASYNC};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use http::header::TRAILER;
use http::{HeaderValue, Request, Response, StatusCode};

use self::deferred_body::{DeferredBody, TRAILERS};
use self::heartbeat::Heartbeat;
use crate::contract::encode::{BUFFERING, ok};
use crate::request::acceptance::{Acceptance, Accepted};
use crate::routes::delivery::WaitedGrant;
use crate::server::lifecycle::Lifecycle;

/// Returns `true` if the request has the preference. That includes HTTP/1.0, which nginx speaks by
/// default: its body ends with the connection, but incomplete JSON shows that it was cut off.
pub(super) fn is_requested(request: &Request<Body>) -> bool {
    let values = request.headers().get_all(PREFER).iter();
    let mut names = values
        // Every other part is a quoted value, which may contain commas.
        .flat_map(|value| value.to_str().unwrap_or_default().split('"').step_by(2))
        .flat_map(|unquoted| unquoted.split(','))
        .filter_map(|preference| preference.split([';', '=']).next());
    names.any(|name| name.trim().eq_ignore_ascii_case(RESPOND_ASYNC))
}

/// Returns the response of `handler`, unless `acceptance` completes first. Then returns a 202 whose
/// body runs the rest of the handler. The head announces trailers if `has_trailers` is true.
pub(super) async fn respond(
    mut handler: BoxFuture<'static, Response<Body>>,
    acceptance: Acceptance,
    node: &Arc<dyn Lifecycle>,
    has_trailers: bool,
) -> Response<Body> {
    // Only the handler completes the acceptance, so no other waker is needed.
    let finished = poll_fn(|cx| match handler.poll_unpin(cx) {
        Poll::Ready(response) => Poll::Ready(Break(response)),
        Poll::Pending => acceptance
            .complete()
            .map_or(Poll::Pending, |accepted| Poll::Ready(Continue(accepted))),
    });
    let accepted = match finished.await {
        Break(response) => return response,
        Continue(accepted) => accepted,
    };
    let heartbeat = matches!(accepted, Accepted::Wait).then(|| Heartbeat::new(Arc::clone(node)));
    let grant = WaitedGrant::default();
    let body = DeferredBody::new(handler, heartbeat, grant.clone());
    let mut response = ok(Body::new(body));
    *response.status_mut() = StatusCode::ACCEPTED;
    response.extensions_mut().insert(grant);
    let headers = response.headers_mut();
    // Otherwise nginx holds the head back until the body arrives.
    headers.insert(BUFFERING, HeaderValue::from_static("no"));
    headers.insert(PREFERENCE_APPLIED, HeaderValue::from_static(RESPOND_ASYNC));
    if has_trailers {
        headers.insert(TRAILER, HeaderValue::from_static(TRAILERS));
    }
    if let Accepted::Releases(at) = accepted {
        let at = HeaderValue::try_from(format!("{}/{}", at.log_index, at.cluster_ms));
        headers.insert(ACCEPTED_AT, at.expect("digits and a slash"));
    }
    response
}
