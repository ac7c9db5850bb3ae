//! The fast path for acquire, extend and release, which bypasses the router.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::response::IntoResponse;
use http::{Request, Response};

use super::locks::{acquire, extend, release};
use crate::backend::Backend;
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
}

#[cfg(test)]
mod tests {
    use evermind_raft::node::Node;

    use super::*;

    /// Each request allocates and copies its future, and a waiting acquire keeps it.
    #[test]
    fn the_futures_stay_small() {
        fn bytes<A, B, C, F>(_: impl Fn(A, B, C) -> F) -> usize {
            size_of::<F>()
        }
        let sizes = [
            bytes(acquire::<Node>),
            bytes(extend::<Node>),
            bytes(release::<Node>),
        ];
        assert!(sizes.iter().all(|&bytes| bytes <= 3584), "{sizes:?}");
    }
}
