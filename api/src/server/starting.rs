//! The HTTP server of a node that has not bootstrapped or joined a cluster yet.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use evermind_protocol::Code;
use http::header::{HeaderName, SERVER};
use http::{HeaderValue, Request, Response};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::app::request_id;
use super::listen::Listen;
use crate::contract::problem::{LockOperation, Problem};
use crate::routes::read::livez;

const CONNECTIONS_MAX: usize = 64;

/// The maximum lifetime of a connection. Each connection serves one request.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(5);

const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Serves a node that has no cluster yet: `/livez` returns 200, and every other request returns
/// 503. Never returns.
pub async fn serve_starting(listener: &mut impl Listen) {
    let slots = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let slot = Arc::clone(&slots).acquire_owned().await;
        let Ok((opening, _)) = listener.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        tokio::spawn(async move {
            let _slot = slot;
            let served = async {
                let Ok(stream) = opening.await else { return };
                let service =
                    service_fn(
                        |request| async move { Ok::<_, Infallible>(answer(&request).await) },
                    );
                let mut http = http1::Builder::new();
                let _ = http
                    .keep_alive(false)
                    .serve_connection(TokioIo::new(stream), service)
                    .await;
            };
            let _ = timeout(CONNECTION_TIMEOUT, served).await;
        });
    }
}

async fn answer<B>(request: &Request<B>) -> Response<Body> {
    let id = request_id(request.headers());
    let mut response = if request.uri().path() == "/livez" {
        livez().await
    } else {
        let is_health = request.uri().path() == "/readyz";
        let code = if is_health {
            Code::NotReady
        } else {
            Code::NoLeader
        };
        let problem = Problem::new(
            code,
            "this node's data directory is empty, and it belongs to no cluster yet: its log explains how to bootstrap or \
             join one",
        );
        problem.respond(LockOperation::of(request), id.to_str().unwrap_or_default())
    };
    let headers = response.headers_mut();
    headers.insert(SERVER, HeaderValue::from_static("evermind"));
    headers.insert(HeaderName::from_static("x-request-id"), id);
    response
}
