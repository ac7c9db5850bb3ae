//! Cross-origin requests from browsers (the CORS protocol of <https://fetch.spec.whatwg.org>).
//!
//! Allowing an origin only lets its pages read responses; they still need an API key. The console's
//! cookie is only honoured together with a header that CORS never allows.
//!
//! `tower_http::cors` is not used, because it answers every preflight with the same methods, even
//! for unknown paths. Here the methods come from the router.

use std::fmt;
use std::net::Ipv6Addr;
use std::str::FromStr;

use axum::body::Body;
use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_METHOD, ALLOW,
    ORIGIN, VARY,
};
use http::{HeaderValue, Method, Request, Response, StatusCode};
use serde::Deserialize;

const REQUEST_HEADERS: HeaderValue = HeaderValue::from_static(
    "authorization, content-type, evermind-client, evermind-cluster, evermind-operation, \
    evermind-prefer-region, fly-prefer-region, idempotency-key, prefer, traceparent, x-request-id",
);
const RESPONSE_HEADERS: HeaderValue = HeaderValue::from_static(
    "evermind-advice, evermind-ancestors, evermind-cluster, evermind-log-index, evermind-prefer, evermind-region, preference-applied, retry-after, x-request-id, ratelimit, ratelimit-policy",
);
/// The preflight cache lifetime, in seconds. This is the maximum that Chromium honours.
const MAX_AGE: HeaderValue = HeaderValue::from_static("7200");

/// A CORS origin in the form that browsers send: `scheme://host[:port]` in lower case, without the
/// scheme's default port. `*` matches every origin.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct Origin(HeaderValue);

/// The error for a string that is not a valid CORS [`Origin`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BadOrigin(String);

impl fmt::Display for BadOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:?} is not an origin; expected a scheme, a host, and a port if it is not the default, as in \
             https://app.example or http://localhost:3000, or * for every origin",
            self.0
        )
    }
}

impl std::error::Error for BadOrigin {}

impl Origin {
    fn is_any(&self) -> bool {
        self.0 == "*"
    }
}

impl FromStr for Origin {
    type Err = BadOrigin;

    fn from_str(text: &str) -> Result<Self, BadOrigin> {
        let bad = || BadOrigin(text.to_owned());
        let normalized = if text == "*" {
            text.to_owned()
        } else {
            normalize(text).ok_or_else(bad)?
        };
        HeaderValue::try_from(normalized)
            .map(Self)
            .map_err(|_| bad())
    }
}

impl TryFrom<String> for Origin {
    type Error = BadOrigin;

    fn try_from(text: String) -> Result<Self, BadOrigin> {
        text.parse()
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The value was built from a string, so this cannot fail.
        f.write_str(self.0.to_str().unwrap_or_default())
    }
}

fn normalize(text: &str) -> Option<String> {
    let text = text.to_ascii_lowercase();
    let (scheme, rest) = text.split_once("://")?;
    let mut letters = scheme.bytes();
    let is_scheme = letters
        .next()
        .is_some_and(|first| first.is_ascii_alphabetic())
        && letters.all(|letter| letter.is_ascii_alphanumeric() || b"+-.".contains(&letter));
    if !is_scheme {
        return None;
    }
    let (host, port) = if let Some(inner) = rest.strip_prefix('[') {
        let (address, port) = inner.split_once(']')?;
        let address: Ipv6Addr = address.parse().ok()?;
        (format!("[{address}]"), port)
    } else {
        let (host, port) = rest.split_at(rest.find(':').unwrap_or(rest.len()));
        let is_host = !host.is_empty()
            && host
                .bytes()
                .all(|b| b.is_ascii_alphanumeric() || b"-._".contains(&b));
        (is_host.then(|| host.to_owned())?, port)
    };
    if port.is_empty() {
        return Some(format!("{scheme}://{host}"));
    }
    let digits = port.strip_prefix(':')?;
    let port: u16 = digits.parse().ok()?;
    let is_plain = digits.bytes().all(|digit| digit.is_ascii_digit()) && port > 0;
    is_plain.then(|| match (scheme, port) {
        ("http", 80) | ("https", 443) => format!("{scheme}://{host}"),
        _ => format!("{scheme}://{host}:{port}"),
    })
}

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
                let same = || self.0.iter().find(|known| known.0 == *origin);
                any.or_else(same).map(|known| known.0.clone())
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_is_normalized_as_browsers_do() {
        for (text, normalized) in [
            ("*", "*"),
            ("https://app.example", "https://app.example"),
            ("HTTPS://App.Example:443", "https://app.example"),
            ("http://localhost:3000", "http://localhost:3000"),
            ("http://app.example:80", "http://app.example"),
            ("https://app.example:80", "https://app.example:80"),
            ("http://[0:0::1]:8080", "http://[::1]:8080"),
            ("chrome-extension://abcdef", "chrome-extension://abcdef"),
        ] {
            assert_eq!(text.parse::<Origin>().unwrap().to_string(), normalized);
        }
    }

    #[test]
    fn other_texts_are_refused_with_an_example() {
        for wrong in [
            "",
            "null",
            "app.example",
            "https://",
            "https://app.example/",
            "https://app.example/path",
            "https://app.example?q",
            "https://*.example",
            "https://user@app.example",
            "https://app.example:0",
            "https://app.example:",
            "https://app.example:+1",
            "https://app.example:65536",
            "https://a b",
            "https://é.example",
            "https://[::1",
            "1https://app.example",
            "**",
        ] {
            let why = wrong.parse::<Origin>().unwrap_err().to_string();
            assert!(why.contains("as in https://app.example"), "{wrong}: {why}");
        }
    }
}
