//! The fast path for acquire, extend and release, which bypasses the router.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::response::IntoResponse;
use http::{Request, Response};
use tokio::sync::watch;

use super::locks::{acquire, extend, release};
use crate::backend::{Backend, Condition};
use crate::contract::problem::LockOperation;
use crate::request::connection::ClientConnection;
use crate::request::state::AppState;

/// Calls the lock handlers directly. Axum's router would add about 12 allocations per request.
pub(crate) trait LockRoutes: Send + Sync {
    /// Handles an acquire, extend or release.
    ///
    /// # Panics
    ///
    /// If `operation` is [`LockOperation::Other`].
    fn answer(
        self: Arc<Self>,
        operation: LockOperation,
        connection: ClientConnection,
        request: Request<Body>,
    ) -> Pin<Box<dyn Future<Output = Response<Body>> + Send>>;

    /// Fails every waiting acquire with 503, for shutdown.
    fn end_waits(&self);

    fn end_streams(&self);

    fn is_stopping(&self) -> bool;

    /// Returns `true` if this node keeps up with a leader, and so would learn of a grant.
    fn is_current(&self) -> bool;

    /// Returns `true` if clients should send their requests to this node.
    fn is_preferred(&self) -> bool;

    fn queued_batches(&self) -> &watch::Sender<()>;
}

impl<B: Backend> LockRoutes for AppState<B> {
    fn answer(
        self: Arc<Self>,
        operation: LockOperation,
        connection: ClientConnection,
        request: Request<Body>,
    ) -> Pin<Box<dyn Future<Output = Response<Body>> + Send>> {
        let (state, connection) = (State(self), Extension(connection));
        match operation {
            LockOperation::Acquire => {
                Box::pin(async { acquire(state, connection, request).await.into_response() })
            }
            LockOperation::Extend => {
                Box::pin(async { extend(state, connection, request).await.into_response() })
            }
            LockOperation::Release => {
                Box::pin(async { release(state, connection, request).await.into_response() })
            }
            LockOperation::Other => {
                unreachable!("only acquire, extend and release bypass the router")
            }
        }
    }

    fn is_stopping(&self) -> bool {
        self.streams_end.is_reached()
    }

    fn is_current(&self) -> bool {
        self.backend.is(Condition::Ready) && !self.is_stopping()
    }

    fn is_preferred(&self) -> bool {
        self.backend.is(Condition::Preferred) && !self.is_stopping()
    }

    fn end_waits(&self) {
        self.waits_end.reach();
    }

    fn end_streams(&self) {
        self.streams_end.reach();
    }

    fn queued_batches(&self) -> &watch::Sender<()> {
        &self.queued_batches
    }
}
