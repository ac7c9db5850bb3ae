//! The value of `--listen`, `--redis-listen` or `--peer-listen`.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs as _};

use evermind_api::MetricsAccess;
use evermind_process::exit::Failure;

use crate::settings::peer_address::{HTTP_PORT, PEER_PORT, REDIS_PORT};

/// An address to listen on. Its host name is resolved only once, so that the check of the security
/// settings and the listener use the same IP addresses.
#[derive(Clone)]
pub(crate) struct ListenAddress {
    pub(crate) flag: &'static str,
    text: String,
    /// The IP addresses to try, in order.
    pub(crate) resolved: Vec<SocketAddr>,
    pub(crate) is_default: bool,
}

impl ListenAddress {
    /// Resolves the value of `flag`, or uses `default` if there is none.
    pub(super) fn new(
        flag: &'static str,
        text: Option<String>,
        default: (IpAddr, u16),
    ) -> Result<Self, Failure> {
        match text {
            Some(text) => Self::resolve(flag, text),
            None => Ok(Self::by_default(flag, default.into())),
        }
    }

    /// 0.0.0.0 includes IPv6 here, if the machine has it.
    fn by_default(flag: &'static str, address: SocketAddr) -> Self {
        let both = SocketAddr::from((Ipv6Addr::UNSPECIFIED, address.port()));
        let both = address.ip().is_unspecified().then_some(both);
        Self {
            flag,
            text: address.to_string(),
            resolved: both.into_iter().chain([address]).collect(),
            is_default: true,
        }
    }

    /// Changes the port, unless the flag was set.
    pub(crate) fn set_default_port(&mut self, port: u16) {
        if let Some(address) = self.resolved.last().filter(|_| self.is_default) {
            *self = Self::by_default(self.flag, SocketAddr::new(address.ip(), port));
        }
    }

    /// Resolves `host:port`, and blocks during the DNS lookup. Fails with the exit code for invalid
    /// arguments if the syntax is wrong, and with the general exit code if the lookup fails.
    pub(super) fn resolve(flag: &'static str, text: String) -> Result<Self, Failure> {
        let is_valid = text.rsplit_once(':').is_some_and(|(host, port)| {
            !host.is_empty() && !host.contains(['/', ' ']) && port.parse::<u16>().is_ok()
        });
        if !is_valid {
            let port = match flag {
                "--redis-listen" => REDIS_PORT,
                "--peer-listen" => PEER_PORT,
                _ => HTTP_PORT,
            };
            return Err(
                Failure::usage(format!("{flag} {text}: invalid address")).hint(format!(
                    "{flag} expects host:port, for example {flag} 127.0.0.1:{port}"
                )),
            );
        }
        let resolved = text.to_socket_addrs().map_err(|error| {
            Failure::new(format!("{flag} {text}: the DNS lookup failed: {error}")).hint(format!(
                "start the node again when the name resolves, or set {flag} to an IP address"
            ))
        })?;
        let mut resolved: Vec<_> = resolved.collect();
        // `[::]` means all interfaces, also on a machine without IPv6.
        if let [only] = resolved[..]
            && only.ip() == Ipv6Addr::UNSPECIFIED
        {
            resolved.push((Ipv4Addr::UNSPECIFIED, only.port()).into());
        }
        Ok(Self {
            flag,
            resolved,
            text,
            is_default: false,
        })
    }

    /// Returns the access to `/metrics` at this address for a node without a metrics token.
    pub(crate) fn metrics_without_token(&self) -> MetricsAccess {
        if self.is_loopback() {
            MetricsAccess::Open
        } else {
            MetricsAccess::Off
        }
    }

    /// Returns `true` if both addresses need the same port of one interface.
    pub(super) fn conflicts_with(&self, other: &Self) -> bool {
        let conflict = |a: &SocketAddr, b: &SocketAddr| {
            let is_everywhere = a.ip().is_unspecified() || b.ip().is_unspecified();
            a.port() != 0 && a.port() == b.port() && (is_everywhere || a.ip() == b.ip())
        };
        let mut own = self.resolved.iter();
        own.any(|a| other.resolved.iter().any(|b| conflict(a, b)))
    }

    pub(super) fn is_loopback(&self) -> bool {
        self.resolved
            .iter()
            .all(|address| address.ip().is_loopback())
    }
}

impl fmt::Display for ListenAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
