//! Host names and peer addresses, as a user writes them.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::str::FromStr;

use evermind_lock::names::NodeName;
use serde::Deserialize;

/// The default port for clients.
pub const HTTP_PORT: u16 = 7600;
/// The distance from the HTTP port to the Redis port in the settings of `init` and `dev`.
pub const REDIS_PORT_OFFSET: u16 = 200;
/// The Redis port that belongs to [`HTTP_PORT`].
pub const REDIS_PORT: u16 = HTTP_PORT + REDIS_PORT_OFFSET;
/// The default port for peer traffic.
pub const PEER_PORT: u16 = 7610;

/// The peer address of a node, parsed from `HOST` or `HOST:PORT`, and displayed as `HOST:PORT`. An
/// IPv6 address needs brackets only if it has a port. The default port is 7610.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct PeerAddress {
    /// The DNS name or IP address, without brackets.
    pub host: NodeName,
    /// The port, never 0.
    pub port: u16,
}

impl PeerAddress {
    /// Returns `https://HOST:PORT` for this host and the given HTTP port.
    pub fn url(&self, port: u16) -> String {
        let host = self.host.clone();
        format!("https://{}", Self { host, port })
    }

    /// Returns the host's IP address if it is `localhost` or a loopback literal.
    pub(crate) fn loopback(&self) -> Option<IpAddr> {
        match self.host.as_str() {
            "localhost" => Some(Ipv4Addr::LOCALHOST.into()),
            host => host.parse().ok().filter(IpAddr::is_loopback),
        }
    }

    /// Parses `HOST` or `HOST:PORT`, with another default port.
    pub(crate) fn parse(text: &str, default_port: u16) -> Result<Self, &'static str> {
        const EXPECTED: &str = "expected HOST or HOST:PORT, for example a.example or 10.0.0.1:7610";
        let text = text.trim();
        let (host, port) = match text.rsplit_once(':') {
            Some((host, port)) if !host.contains(':') || host.ends_with(']') => {
                (host, port.parse().ok().filter(|port| *port > 0))
            }
            _ => (text, Some(default_port)),
        };
        let (host, port) = host.parse().ok().zip(port).ok_or(EXPECTED)?;
        Ok(Self { host, port })
    }
}

impl FromStr for PeerAddress {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::parse(text, PEER_PORT)
    }
}

impl TryFrom<String> for PeerAddress {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl fmt::Display for PeerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.as_str().contains(':') {
            write!(f, "[{host}]:{port}")
        } else {
            write!(f, "{host}:{port}")
        }
    }
}

/// A name for a certificate: a DNS name, a wildcard such as `*.example.com`, or an IP address.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct TlsName(pub String);

impl FromStr for TlsName {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim();
        let (star, host) = text.split_at(if text.starts_with("*.") { 2 } else { 0 });
        match host.parse::<NodeName>() {
            Ok(host) => Ok(Self(format!("{star}{host}"))),
            Err(_) => Err("expected a DNS name or an IP address, without a port"),
        }
    }
}

impl TryFrom<String> for TlsName {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_address_has_a_default_port() {
        let shown = |text: &str| text.parse::<PeerAddress>().map(|found| found.to_string());
        for (text, expected) in [
            ("A.example", "a.example:7610"),
            (" 10.0.0.1:80", "10.0.0.1:80"),
            ("::1", "[::1]:7610"),
            ("[::1]", "[::1]:7610"),
            ("[::1]:80", "[::1]:80"),
        ] {
            assert_eq!(shown(text).as_deref(), Ok(expected));
        }
        for wrong in [
            "",
            ":80",
            "a:",
            "a:0",
            "a:70000",
            "https://a",
            "a b",
            "1=a:1",
        ] {
            assert!(shown(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_name_for_a_certificate_may_be_a_wildcard() {
        for (text, is_valid) in [
            ("*.a.example", true),
            ("::1", true),
            ("a:1", false),
            ("*", false),
        ] {
            assert_eq!(text.parse::<TlsName>().is_ok(), is_valid, "{text}");
        }
    }
}
