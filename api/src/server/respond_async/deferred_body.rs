//! The body of a response whose head was sent before the outcome was known.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use http::{HeaderMap, Response};
use http_body::Frame;

use super::heartbeat::Heartbeat;
use crate::routes::delivery::WaitedGrant;

/// The headers of an outcome that can follow its body. Hyper sends only the announced trailers, and
/// only if the request has `TE: trailers`.
pub(super) const TRAILERS: &str = "evermind-log-index, evermind-advice, retry-after";

/// Runs the rest of a handler, and then has the body of its response. The body owns the operation,
/// so dropping it cancels a waiting acquire.
pub(super) struct DeferredBody {
    stage: Stage,
    heartbeat: Option<Heartbeat>,
    /// Passes the grant to the connection, together with the bytes that report it.
    grant: WaitedGrant,
}

enum Stage {
    Deciding(BoxFuture<'static, Response<Body>>),
    Decided(Body, Option<HeaderMap>),
}

impl DeferredBody {
    pub(super) fn new(
        handler: BoxFuture<'static, Response<Body>>,
        heartbeat: Option<Heartbeat>,
        grant: WaitedGrant,
    ) -> Self {
        Self {
            stage: Stage::Deciding(handler),
            heartbeat,
            grant,
        }
    }

    fn poll_heartbeat(&mut self, cx: &mut Context<'_>) -> Poll<Frame<Bytes>> {
        let Some(heartbeat) = &mut self.heartbeat else {
            return Poll::Pending;
        };
        // JSON allows white space before a value.
        let space = |()| Frame::data(Bytes::from_static(b" "));
        heartbeat.poll_due(cx).map(space)
    }
}

impl http_body::Body for DeferredBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        loop {
            let handler = match &mut self.stage {
                Stage::Deciding(handler) => handler,
                Stage::Decided(body, headers) => {
                    let data = ready!(Pin::new(body).poll_frame(cx));
                    let trailers = || headers.take().map(Frame::trailers).map(Ok);
                    return Poll::Ready(data.or_else(trailers));
                }
            };
            let Poll::Ready(response) = handler.poll_unpin(cx) else {
                return self.poll_heartbeat(cx).map(|frame| Some(Ok(frame)));
            };
            let (head, body) = response.into_parts();
            if let Some(grant) = head.extensions.get::<WaitedGrant>() {
                self.grant.take_from(grant);
            }
            self.stage = Stage::Decided(body, Some(head.headers));
        }
    }
}
