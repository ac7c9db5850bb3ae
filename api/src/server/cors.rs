//! Cross-origin requests from browsers (the CORS protocol of <https://fetch.spec.whatwg.org>).
//!
//! Allowing an origin only lets its pages read responses; they still need an API key. The console's
//! cookie is only honoured together with a header that CORS never allows.
//!
//! `tower_http::cors` is not used, because it answers every preflight with the same methods, even
//! for unknown paths. Here the methods come from the router.

use axum::body::Body;
use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_METHOD, ALLOW,
    ORIGIN, VARY,
};
use http::{HeaderValue, Method, Request, Response, StatusCode};

use crate::contract::origin::Origin;

const REQUEST_HEADERS: HeaderValue = HeaderValue::from_static(
    "authorization, content-type, evermind-client, evermind-cluster, evermind-operation, \
    evermind-prefer-region, evermind-tenant, fly-prefer-region, idempotency-key, prefer, traceparent, x-request-id",
);
const RESPONSE_HEADERS: HeaderValue = HeaderValue::from_static(
    "evermind-advice, evermind-ancestors, evermind-cluster, evermind-log-index, evermind-prefer, evermind-region, preference-applied, retry-after, x-request-id, ratelimit, ratelimit-policy",
);
/// The preflight cache lifetime, in seconds. This is the maximum that Chromium honours.
const MAX_AGE: HeaderValue = HeaderValue::from_static("7200");

pub(crate) struct Cors(Vec<Origin>);

impl Cors {
    /// Creates the CORS policy, or returns `None` if `origins` is empty.
    pub(crate) fn new(origins: Vec<Origin>) -> Option<Self> {
        (!origins.is_empty()).then_some(Self(origins))
    }

    pub(crate) fn check(&self, request: &Request<Body>) -> CrossOrigin {
        // The admin routes never allow CORS.
        if request.uri().path().starts_with("/admin/") {
            return CrossOrigin::default();
        }
        let any = self.0.iter().find(|origin| origin.is_any());
        let headers = request.headers();
        let mut origins = headers.get_all(ORIGIN).iter();
        let allowed = match (origins.next(), origins.next()) {
            (Some(origin), None) => {
                let same = || self.0.iter().find(|known| known.header() == origin);
                any.or_else(same).map(|known| known.header().clone())
            }
            _ => None,
        };
        CrossOrigin {
            varies: any.is_none(),
            is_preflight: request.method() == Method::OPTIONS
                && headers.contains_key(ACCESS_CONTROL_REQUEST_METHOD),
            allowed,
        }
    }
}

#[derive(Default)]
pub(crate) struct CrossOrigin {
    allowed: Option<HeaderValue>,
    /// True if the response depends on the `Origin` header.
    varies: bool,
    is_preflight: bool,
}

impl CrossOrigin {
    pub(crate) fn apply(self, mut response: Response<Body>) -> Response<Body> {
        if let Some(origin) = self.allowed {
            // No route supports OPTIONS, so the router has refused a preflight with 405 and the
            // methods of the path. A path that does not exist stays 404.
            let methods = response.headers().get(ALLOW).filter(|_| self.is_preflight);
            if let Some(methods) = methods.cloned() {
                response = Response::new(Body::empty());
                *response.status_mut() = StatusCode::NO_CONTENT;
                let headers = response.headers_mut();
                headers.insert(ACCESS_CONTROL_ALLOW_METHODS, methods);
                headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, REQUEST_HEADERS);
                headers.insert(ACCESS_CONTROL_MAX_AGE, MAX_AGE);
            } else {
                let headers = response.headers_mut();
                headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, RESPONSE_HEADERS);
            }
            let headers = response.headers_mut();
            headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        }
        if self.varies {
            let headers = response.headers_mut();
            headers.append(VARY, HeaderValue::from_static("origin"));
        }
        response
    }
}
