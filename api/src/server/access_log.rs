//! Writes one log line for each request, including failed and abandoned requests, and for each
//! operation of a batch.

use std::time::{Duration, Instant};

use evermind_protocol::Code;
use evermind_raft::log_throttle::LogThrottle;
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri};

use crate::contract::problem::LockOperation;
use crate::metrics::http::{HttpMetrics, Operation, Outcome};
use crate::routes::batch::results::BatchOutcomes;
use crate::routes::delivery::WaitedGrant;

/// Throttles the "request failed" warning, which every request would log during a quorum loss.
static UNAVAILABLE: LogThrottle = LogThrottle::new();
static UNKNOWN: LogThrottle = LogThrottle::new();
static FAILED: LogThrottle = LogThrottle::new();

/// A request in progress. The path, query, headers and body can contain secrets, and are never
/// logged.
pub(crate) struct AccessLog<'a> {
    metrics: &'a HttpMetrics,
    /// The path templates of all routes, such as `/v1/locks/{key}`.
    routes: &'a [&'static str],
    operation: Operation,
    outcome: Outcome,
    method: Method,
    uri: Uri,
    id: HeaderValue,
    started: Instant,
    /// The response status. `None` if the client disconnected before the response.
    status: Option<StatusCode>,
}

impl<'a> AccessLog<'a> {
    pub(crate) fn new<B>(
        request: &Request<B>,
        operation: LockOperation,
        id: HeaderValue,
        metrics: &'a HttpMetrics,
        routes: &'a [&'static str],
    ) -> Self {
        Self {
            metrics,
            routes,
            operation: Operation::of(operation, request.uri().path()),
            outcome: Outcome::Disconnected,
            method: request.method().clone(),
            uri: request.uri().clone(),
            id,
            started: Instant::now(),
            status: None,
        }
    }

    pub(crate) fn request_id(&self) -> &HeaderValue {
        &self.id
    }

    pub(crate) fn id(&self) -> &str {
        // Visible ASCII, so this cannot fail.
        self.id.to_str().unwrap_or_default()
    }

    /// Returns the template of the route that matches the path, or `unknown`.
    fn route(&self) -> &'static str {
        let segments = || self.uri.path().split('/');
        let is_match = |route: &&str| {
            let mut pairs = route.split('/').zip(segments());
            route.split('/').count() == segments().count()
                && pairs.all(|(expected, given)| expected == given || expected.starts_with('{'))
        };
        let mut routes = self.routes.iter().copied();
        routes.find(is_match).unwrap_or("unknown")
    }

    /// Writes the access log line for a response.
    pub(crate) fn answered<B>(mut self, response: &Response<B>) {
        self.status = Some(response.status());
        let extensions = response.extensions();
        self.outcome = match extensions.get::<Code>() {
            Some(code) => Outcome::Failed(*code),
            None => Outcome::Ok {
                waited: extensions.get::<WaitedGrant>().is_some(),
            },
        };
        if self.operation == Operation::Batch
            && let Some(BatchOutcomes(outcomes)) = extensions.get()
        {
            let elapsed = self.started.elapsed();
            for (operation, outcome, status) in outcomes {
                self.metrics.count(*operation, *outcome, elapsed);
                let status = StatusCode::from_u16(*status).ok();
                self.write(Some(operation.label()), status, elapsed);
            }
        }
    }

    /// Writes one line. `operation` is set for an operation of a batch.
    fn write(&self, operation: Option<&str>, status: Option<StatusCode>, elapsed: Duration) {
        let (method, request_id) = (&self.method, self.id());
        match status {
            // The node already logs changes of its readiness.
            Some(status) if status.is_server_error() && self.uri.path() != "/readyz" => {
                let throttle = match status {
                    StatusCode::SERVICE_UNAVAILABLE => &UNAVAILABLE,
                    StatusCode::GATEWAY_TIMEOUT => &UNKNOWN,
                    _ => &FAILED,
                };
                let Some(times) = throttle.due(()) else {
                    return;
                };
                let status = status.as_u16();
                tracing::warn!(%method, route = self.route(), operation, status, times, ?elapsed, request_id, "request failed; logged at most once a minute");
            }
            Some(status) => {
                let status = status.as_u16();
                tracing::debug!(%method, route = self.route(), operation, status, ?elapsed, request_id, "request answered");
            }
            None => {
                tracing::debug!(%method, route = self.route(), operation, ?elapsed, request_id, "client disconnected");
            }
        }
    }
}

impl Drop for AccessLog<'_> {
    fn drop(&mut self) {
        let elapsed = self.started.elapsed();
        self.metrics.count(self.operation, self.outcome, elapsed);
        self.write(None, self.status, elapsed);
    }
}
