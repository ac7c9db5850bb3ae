//! Parses and normalizes a web origin (RFC 6454).

use std::fmt;
use std::net::Ipv6Addr;
use std::str::FromStr;

use http::HeaderValue;
use serde::Deserialize;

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
    pub(crate) fn header(&self) -> &HeaderValue {
        &self.0
    }

    pub(crate) fn is_any(&self) -> bool {
        self.0 == "*"
    }
}

impl FromStr for Origin {
    type Err = BadOrigin;

    fn from_str(text: &str) -> Result<Self, BadOrigin> {
        let text = text.trim();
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
