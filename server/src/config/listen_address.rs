//! The value of `--listen` or `--peer-listen`.

use std::fmt;
use std::net::{SocketAddr, ToSocketAddrs as _};

use evermind_process::exit::Failure;

/// An address to listen on. Its host name is resolved only once, so that the check of the security
/// settings and the listener use the same IP addresses.
pub(crate) struct ListenAddress {
    pub(crate) flag: &'static str,
    text: String,
    pub(crate) resolved: Vec<SocketAddr>,
}

impl ListenAddress {
    /// Resolves `host:port`, and blocks during the DNS lookup. Fails with the exit code for invalid
    /// arguments if the syntax is wrong, and with the general exit code if the lookup fails.
    pub(super) fn resolve(flag: &'static str, text: String) -> Result<Self, Failure> {
        let is_valid = text.rsplit_once(':').is_some_and(|(host, port)| {
            !host.is_empty() && !host.contains(['/', ' ']) && port.parse::<u16>().is_ok()
        });
        if !is_valid {
            return Err(
                Failure::usage(format!("{flag} {text}: invalid address")).hint(format!(
                    "{flag} expects host:port, for example {flag} 127.0.0.1:7600"
                )),
            );
        }
        let resolved = text.to_socket_addrs().map_err(|error| {
            Failure::new(format!("{flag} {text}: the DNS lookup failed: {error}")).hint(format!(
                "start the node again when the name resolves, or set {flag} to an IP address"
            ))
        })?;
        Ok(Self {
            flag,
            resolved: resolved.collect(),
            text,
        })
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
