//! `GET /console/`, `/docs/` and `/openapi.json`: static content that needs no credentials.

use axum::body::Body;
use evermind_console::{Asset, CONSOLE, DOCS, Site};
use http::header::{
    CACHE_CONTROL, CONTENT_ENCODING, CONTENT_SECURITY_POLICY, CONTENT_TYPE, LOCATION,
    REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use http::{HeaderValue, Request, Response, StatusCode};

use super::fallback::unknown_path;
use crate::contract::encode::ok;
use crate::contract::problem::Problem;

/// The `OpenAPI` document, generated from the sources. A test checks that it is up to date.
const DOCUMENT: &str = include_str!("../../openapi.json");

pub(crate) async fn document() -> Response<Body> {
    ok(Body::from(DOCUMENT))
}

/// Leads to the console. The redirect is temporary, because a browser would keep a permanent one
/// for the next program on this port.
pub(crate) async fn root() -> Response<Body> {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::FOUND;
    let console = HeaderValue::from_static("console/");
    response.headers_mut().insert(LOCATION, console);
    response
}

/// Adds the trailing slash to `/docs` or `/console`, because their pages use relative links.
pub(crate) async fn redirect(request: Request<Body>) -> Response<Body> {
    let name = request.uri().path().trim_start_matches('/');
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::PERMANENT_REDIRECT;
    if let Ok(location) = HeaderValue::from_str(&format!("{name}/")) {
        response.headers_mut().insert(LOCATION, location);
    }
    response
}

pub(crate) async fn page(request: Request<Body>) -> Response<Body> {
    let site = site(&request);
    let mut response = respond(site.page());
    let headers = response.headers_mut();
    headers.insert(
        CONTENT_SECURITY_POLICY,
        HeaderValue::from_static(site.policy),
    );
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    response
}

pub(crate) async fn file(request: Request<Body>) -> Result<Response<Body>, Problem> {
    let site = site(&request);
    // The path is `/SITE/NAME`, and a name can contain slashes.
    let name = request.uri().path().splitn(3, '/').nth(2);
    let Some(file) = name.and_then(|name| site.file(name)) else {
        return Err(unknown_path());
    };
    let mut response = respond(file);
    if request.uri().query() == Some(site.version()) {
        let forever = HeaderValue::from_static("public, max-age=31536000, immutable");
        response.headers_mut().insert(CACHE_CONTROL, forever);
    }
    Ok(response)
}

fn site(request: &Request<Body>) -> &'static Site {
    if request.uri().path().starts_with("/docs/") {
        &DOCS
    } else {
        &CONSOLE
    }
}

fn respond(asset: Asset) -> Response<Body> {
    let mut response = Response::new(Body::from(asset.bytes));
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(asset.media_type));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    if asset.is_gzipped {
        // `Accept-Encoding` is not checked: every browser supports gzip.
        headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    response
}
