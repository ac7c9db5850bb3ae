//! `GET /metrics`, for Prometheus.

mod freezes;
mod jobs;
mod node;

use std::net::IpAddr;
use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use evermind_protocol::Code;
use http::header::{CONTENT_TYPE, HOST};
use http::uri::Authority;
use http::{HeaderMap, HeaderValue, Response};

use self::node::page;
use crate::access::MetricsAccess;
use crate::backend::Backend;
use crate::contract::problem::Problem;
use crate::request::auth::bearer;
use crate::request::connection::ClientConnection;
use crate::request::state::AppState;

const OPEN_METRICS: HeaderValue =
    HeaderValue::from_static("application/openmetrics-text; version=1.0.0; charset=utf-8");

/// Headers that a browser adds to a cross-origin request, or a reverse proxy to one that it
/// forwards.
const INDIRECT: [&str; 5] = ["origin", "forwarded", "via", "x-forwarded-for", "x-real-ip"];

pub(crate) async fn show<B: Backend>(
    State(state): State<Arc<AppState<B>>>,
    Extension(connection): Extension<ClientConnection>,
    headers: HeaderMap,
) -> Result<Response<Body>, Problem> {
    match state.policy.metrics() {
        MetricsAccess::Open if is_local(&headers) => {}
        MetricsAccess::Open => {
            return Err(Problem::new(
                Code::Forbidden,
                "without a token, the metrics are only served to direct requests for localhost or a loopback address: start this node with --metrics-token-file",
            ));
        }
        MetricsAccess::Off => {
            return Err(Problem::new(
                Code::NotFound,
                "metrics are disabled because this node is reachable from other machines: start it with --metrics-token-file",
            ));
        }
        MetricsAccess::Tokens(tokens) => {
            if tokens.name_of(bearer(&headers, "metrics token")?).is_none() {
                state.address_rate.check(connection.address)?;
                return Err(Problem::new(Code::Unauthorized, "invalid metrics token"));
            }
            connection.accept_key()?;
        }
    }
    let mut response = Response::new(Body::from(page(&state).await.text()));
    response.headers_mut().insert(CONTENT_TYPE, OPEN_METRICS);
    Ok(response)
}

/// Returns `true` if `Host` is a loopback name and there are no proxy or `Origin` headers. The
/// source address is not enough: DNS rebinding and proxies also produce loopback connections.
fn is_local(headers: &HeaderMap) -> bool {
    let authority = headers.get(HOST).map(HeaderValue::as_bytes);
    let Ok(authority) = Authority::try_from(authority.unwrap_or_default()) else {
        return false;
    };
    let host = authority.host().trim_matches(['[', ']']);
    let is_loopback = host.eq_ignore_ascii_case("localhost")
        || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    is_loopback && !INDIRECT.iter().any(|name| headers.contains_key(*name))
}
