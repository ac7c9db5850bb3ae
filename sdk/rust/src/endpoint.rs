//! The address of a node.

use std::fmt;
use std::str::FromStr;

use http::uri::{Authority, PathAndQuery, Scheme};

use crate::error::Error;

/// The address of a node: `http://host:port` (default port 80) or `https://host:port` (443). It
/// may have a path, such as `https://gateway.example.com/locks`, which precedes every route.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    scheme: Scheme,
    authority: Authority,
    path: String,
}

impl Endpoint {
    /// Returns the host name or IP address, without IPv6 brackets.
    pub fn host(&self) -> &str {
        self.authority.host().trim_matches(['[', ']'])
    }

    /// Returns `host:port`, with the port even if it is the default.
    pub fn host_and_port(&self) -> String {
        let default = if self.is_https() { 443 } else { 80 };
        let port = self.authority.port_u16().unwrap_or(default);
        format!("{}:{port}", self.authority.host())
    }

    /// Returns the path without a trailing slash. It is empty if the endpoint has no path.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// Returns `true` if the endpoint uses TLS.
    pub fn is_https(&self) -> bool {
        self.scheme == Scheme::HTTPS
    }

    /// Returns the value of the `Host` header, which omits a default port.
    pub(crate) fn host_header(&self) -> &str {
        let default = if self.is_https() { ":443" } else { ":80" };
        let authority = self.authority.as_str();
        authority.strip_suffix(default).unwrap_or(authority)
    }
}

impl FromStr for Endpoint {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        if let Some((_, host)) = text.rsplit_once('@') {
            return Err(Error::Endpoint {
                text: format!("***@{host}"),
                why: "an address must not contain a user name or a password".to_owned(),
            });
        }
        // A query may contain a credential too.
        let refuse = |why: &str| Error::Endpoint {
            text: text.split_inclusive(['?', '#']).take(1).collect(),
            why: why.to_owned(),
        };
        let text = text.trim();
        let (scheme, rest) = match text.split_once("://") {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => (Scheme::HTTP, rest),
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("https") => (Scheme::HTTPS, rest),
            _ => return Err(refuse("expected http://host:port or https://host:port")),
        };
        if rest.contains(['?', '#']) {
            return Err(refuse("an address must not have a query or a fragment"));
        }
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let path = path.trim_end_matches('/').to_owned();
        PathAndQuery::from_str(&format!("{path}/")).map_err(|error| refuse(&error.to_string()))?;
        let authority =
            Authority::from_str(authority).map_err(|error| refuse(&error.to_string()))?;
        if authority.host().is_empty() {
            return Err(refuse("the host is missing"));
        }
        let has_port = authority.as_str().len() > authority.host().len();
        if has_port && authority.port_u16().is_none_or(|port| port == 0) {
            return Err(refuse("the port must be 1 to 65535"));
        }
        Ok(Self {
            scheme,
            authority,
            path,
        })
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}{}", self.scheme, self.authority, self.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_is_a_url_without_a_query() {
        for (text, expected) in [
            ("http://127.0.0.1:7601", Some("127.0.0.1:7601")),
            ("http://localhost:7601/", Some("localhost:7601")),
            ("http://[::1]:7601", Some("[::1]:7601")),
            ("http://locks", Some("locks:80")),
            ("https://locks", Some("locks:443")),
            ("https://[::1]:7601/", Some("[::1]:7601")),
            ("HTTPS://locks", Some("locks:443")),
            ("ftp://locks", None),
            ("127.0.0.1:7601", None),
            ("http://", None),
            ("http://a/b", Some("a:80")),
            ("http://a/b?c", None),
            ("http://a/b c", None),
            ("http://user@a", None),
            ("http://a:99999999", None),
            ("http://a:", None),
            ("http://a:0", None),
        ] {
            let parsed = text.parse::<Endpoint>().ok().map(|e| e.host_and_port());
            assert_eq!(parsed.as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn a_password_in_an_address_is_not_shown() {
        for text in ["http://ann:secret@a:1", "http://a/?key=secret"] {
            let error = text.parse::<Endpoint>().unwrap_err();
            assert!(!format!("{error} {error:?}").contains("secret"), "{error}");
        }
    }
}
