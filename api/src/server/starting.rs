//! The HTTP server of a node that is starting, or that belongs to no cluster yet.

mod bootstrap;

use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use evermind_protocol::Code;
use evermind_raft::node::Waiting;
use http::header::{AUTHORIZATION, HeaderName, SERVER};
use http::{HeaderMap, HeaderValue, Method, Request, Response};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::time::sleep;

use self::bootstrap::Bootstrap;
use super::app::request_id;
use crate::admission::rate_limit::AddressRate;
use crate::admission::slots::{Slot, Slots};
use crate::contract::admin_tokens::AdminTokens;
use crate::contract::problem::{LockOperation, Problem};
use crate::limits::{HEAD_BYTES_MAX, Limits};
use crate::listen::{Listen, accept};
use crate::request::auth::check_admin_token;
use crate::routes::read::livez;

/// At this number, a new connection evicts one of the address that has the most.
const CONNECTIONS_MAX: usize = 256;

/// The maximum lifetime of a connection. Each connection serves one request.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(5);

/// The additional lifetime of a connection with an authorised bootstrap, which may upload a backup.
const BOOTSTRAP_TIMEOUT: Duration = Duration::from_mins(15);

struct Starting {
    waiting: Waiting,
    admin_tokens: Option<AdminTokens>,
    address_rate: AddressRate,
    bootstrap: Bootstrap,
}

/// Serves a node until it has started: `/livez` returns 200, `POST /admin/cluster/bootstrap` with
/// one of the `admin_tokens` creates a cluster, and every other request returns 503 with the reason
/// that `waiting` gives. Never returns.
pub async fn serve_starting(
    listener: &mut impl Listen,
    waiting: Waiting,
    admin_tokens: Option<AdminTokens>,
) {
    let node = Arc::new(Starting {
        bootstrap: Bootstrap::new(waiting.clone()),
        waiting,
        admin_tokens,
        address_rate: AddressRate::new(Limits::default().address_requests_per_second),
    });
    let slots = Arc::new(Slots::new(CONNECTIONS_MAX, CONNECTIONS_MAX));
    accept(listener, &slots, |opening, from, slot| {
        let node = Arc::clone(&node);
        tokio::spawn(async move {
            let served = async {
                let Ok(stream) = opening.await else { return };
                let service = service_fn(|request| {
                    let answer = node.answer(request, from, &slot);
                    async move { Ok::<_, Infallible>(answer.await) }
                });
                let _ = http1::Builder::new()
                    .keep_alive(false)
                    .max_header_size(HEAD_BYTES_MAX)
                    .serve_connection(TokioIo::new(stream), service)
                    .await;
            };
            let expired = async {
                sleep(CONNECTION_TIMEOUT).await;
                if slot.has_key() {
                    sleep(BOOTSTRAP_TIMEOUT).await;
                }
            };
            tokio::select! {
                biased;
                () = served => {}
                () = expired => {}
                () = slot.evicted() => {}
            }
        });
    })
    .await;
}

impl Starting {
    /// Answers one request. Protects `slot` from eviction once a bootstrap is authorised.
    async fn answer(
        &self,
        request: Request<Incoming>,
        from: IpAddr,
        slot: &Slot,
    ) -> Response<Body> {
        let id = request_id(request.headers());
        let (text, operation) = (id.to_str().unwrap_or_default(), LockOperation::of(&request));
        let answer = async {
            match request.uri().path() {
                "/livez" => return Ok(livez().await),
                "/readyz" => return Err(Problem::new(Code::NotReady, self.waiting.reason())),
                "/admin/cluster/bootstrap" if request.method() == Method::POST => {
                    let by = self.operator(request.headers(), from)?;
                    if !slot.accept_key() {
                        return Err(Problem::new(Code::NotReady, "too many connections"));
                    }
                    return self.bootstrap.serve(request, (&by, from, text)).await;
                }
                // The command asks this first, and so finds a wrong token before an upload.
                "/admin/cluster" if request.headers().contains_key(AUTHORIZATION) => {
                    self.operator(request.headers(), from)?;
                }
                _ => {}
            }
            let code = if self.waiting.is_empty() {
                Code::NoCluster
            } else {
                Code::NotReady
            };
            Err(Problem::new(code, self.waiting.reason()))
        };
        let answer: Result<_, Problem> = answer.await;
        let mut response = answer.unwrap_or_else(|problem| problem.respond(operation, text));
        let headers = response.headers_mut();
        headers.insert(SERVER, HeaderValue::from_static("evermind"));
        headers.insert(HeaderName::from_static("x-request-id"), id);
        response
    }

    fn operator(&self, headers: &HeaderMap, from: IpAddr) -> Result<Arc<str>, Problem> {
        check_admin_token(
            self.admin_tokens.as_ref(),
            &self.address_rate,
            headers,
            from,
        )
    }
}
