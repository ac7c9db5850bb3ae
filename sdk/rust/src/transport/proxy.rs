//! Outbound HTTP proxies: chooses the proxy of an endpoint from the environment, and connects
//! through it.

use std::io;
use std::net::IpAddr;

use http::Request;
use http::header::PROXY_AUTHORIZATION;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

use crate::endpoint::Endpoint;
use crate::error::ProxyError;

/// The maximum size of the head of a proxy's response to `CONNECT`.
const HEAD_BYTES_MAX: u64 = 16 * 1024;

#[derive(Clone)]
pub(super) struct Proxy(Intercept);

impl Proxy {
    /// Returns `None` unless `url` is a valid `http://` URL. The scheme is optional.
    pub(super) fn parse(url: &str) -> Option<Self> {
        // After an unescaped `/`, the user name would be the host, and the password the port.
        let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
        let (credentials, _) = rest.rsplit_once('@').unwrap_or_default();
        if credentials.contains(['/', '?', '#']) {
            return None;
        }
        let matcher = Matcher::builder().all(url).build_lossy();
        let proxy = matcher.intercept(&http::Uri::from_static("http://node"))?;
        (proxy.uri().scheme_str() == Some("http")).then_some(Self(proxy))
    }

    /// Returns `host:port`, which has no password.
    pub(super) fn address(&self) -> String {
        let uri = self.0.uri();
        let host = uri.host().unwrap_or_default();
        format!("{host}:{}", uri.port_u16().unwrap_or(80))
    }

    /// Connects to the proxy with `connecting`, and opens a tunnel if `endpoint` uses TLS.
    pub(super) async fn open(
        &self,
        connecting: impl Future<Output = io::Result<TcpStream>>,
        endpoint: &Endpoint,
    ) -> io::Result<TcpStream> {
        let mut stream = connecting.await.map_err(|error| self.error(error))?;
        if !endpoint.is_https() {
            return Ok(stream);
        }
        let status = self.request_tunnel(&mut stream, endpoint).await;
        match status.map_err(|error| self.error(error))? {
            200..=299 => Ok(stream),
            status @ (408 | 429 | 500..) => Err(self.error(format!("HTTP {status}"))),
            status => Err(io::Error::other(ProxyError(format!(
                "the proxy {} refused a tunnel with HTTP {status}; hint: check HTTPS_PROXY and NO_PROXY",
                self.address()
            )))),
        }
    }

    /// Sends `CONNECT`, and returns the status, which the tunnel of `hyper_util` would not report.
    async fn request_tunnel(&self, stream: &mut TcpStream, endpoint: &Endpoint) -> io::Result<u16> {
        let target = endpoint.host_and_port();
        let mut head = format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n").into_bytes();
        if let Some(credentials) = self.0.basic_auth() {
            head.extend([b"Proxy-Authorization: ", credentials.as_bytes(), b"\r\n"].concat());
        }
        head.extend(b"\r\n");
        stream.write_all(&head).await?;
        // The buffer takes nothing from the tunnel, because a TLS server does not speak first.
        let mut lines = BufReader::new(stream.take(HEAD_BYTES_MAX)).split(b'\n');
        let first = lines.next_segment().await?.unwrap_or_default();
        let first = String::from_utf8_lossy(&first);
        let status = first.split_whitespace().nth(1);
        let status = status.and_then(|status| status.parse().ok());
        while let Some(line) = lines.next_segment().await? {
            if line.trim_ascii().is_empty() {
                break;
            }
        }
        status.ok_or_else(|| io::Error::other("no HTTP response to CONNECT"))
    }

    /// Makes the proxy forward `request` to an `endpoint` without TLS.
    pub(super) fn forward<B>(
        &self,
        request: &mut Request<B>,
        endpoint: &Endpoint,
    ) -> Result<(), http::uri::InvalidUri> {
        let url = format!("http://{}{}", endpoint.host_header(), request.uri());
        *request.uri_mut() = url.parse()?;
        if let Some(credentials) = self.0.basic_auth() {
            let headers = request.headers_mut();
            headers.insert(PROXY_AUTHORIZATION, credentials.clone());
        }
        Ok(())
    }

    fn error(&self, why: impl std::fmt::Display) -> io::Error {
        io::Error::other(format!("the proxy {}: {why}", self.address()))
    }
}

/// The proxy variables. An empty text means that the variable is not set.
#[derive(Default)]
pub(crate) struct Proxies {
    http: String,
    https: String,
    exceptions: String,
}

impl Proxies {
    pub(crate) fn from_env(env: impl Fn(&str) -> Option<String>) -> Self {
        // In a CGI program, a header of the request can set `HTTP_PROXY`.
        if env("REQUEST_METHOD").is_some() {
            return Self::default();
        }
        let get = |name: &str| {
            let value = env(name).or_else(|| env(&name.to_ascii_lowercase()));
            value.filter(|value| !value.is_empty())
        };
        // A SOCKS proxy there is meant for other programs.
        let all = get("ALL_PROXY")
            .filter(|url| url.to_ascii_lowercase().starts_with("http") || !url.contains("://"));
        Self {
            http: get("HTTP_PROXY").or(all.clone()).unwrap_or_default(),
            https: get("HTTPS_PROXY").or(all).unwrap_or_default(),
            exceptions: get("NO_PROXY").unwrap_or_default(),
        }
    }

    /// Returns the proxy for `endpoint`. Loopback has none: it would be the proxy's own machine.
    pub(super) fn find(&self, endpoint: &Endpoint) -> Result<Option<Proxy>, ProxyError> {
        let (name, url) = if endpoint.is_https() {
            ("HTTPS_PROXY", &self.https)
        } else {
            ("HTTP_PROXY", &self.http)
        };
        if url.is_empty() || is_local(endpoint) || self.is_exception(endpoint) {
            return Ok(None);
        }
        Proxy::parse(url).map(Some).ok_or_else(|| {
            ProxyError(format!(
                "{name} or ALL_PROXY is not a valid http:// URL; hint: percent-encode its password"
            ))
        })
    }

    /// Adds the forms `*`, `*.domain` and `host:port` to those that [`Matcher`] knows.
    fn is_exception(&self, endpoint: &Endpoint) -> bool {
        let target = endpoint.host_and_port();
        let port = &target[target.rfind(':').unwrap_or_default()..];
        let Ok(uri) = format!("http://{target}").parse() else {
            return false;
        };
        self.exceptions.split(',').map(str::trim).any(|entry| {
            // The last group of an IPv6 address is not a port.
            let host = entry.strip_suffix(port);
            let host = host.filter(|_| entry.parse::<IpAddr>().is_err());
            let host = host.unwrap_or(entry).trim_matches(['[', ']']);
            let matcher = Matcher::builder().all("http://proxy");
            let matcher = matcher.no(host.trim_start_matches("*.")).build_lossy();
            host == "*" || matcher.intercept(&uri).is_none()
        })
    }
}

fn is_local(endpoint: &Endpoint) -> bool {
    let host = endpoint.host().trim_end_matches('.').to_ascii_lowercase();
    match host.parse().map(|address: IpAddr| address.to_canonical()) {
        Ok(address) => address.is_loopback() || address.is_unspecified(),
        Err(_) => host.rsplit('.').next() == Some("localhost"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find(env: &[(&str, &str)], url: &str) -> Result<Option<String>, ProxyError> {
        let proxies = Proxies::from_env(|name| {
            let variable = env.iter().find(|(other, _)| *other == name);
            variable.map(|(_, value)| (*value).to_owned())
        });
        let proxy = proxies.find(&url.parse().unwrap())?;
        Ok(proxy.as_ref().map(Proxy::address))
    }

    #[test]
    fn no_proxy_has_wildcards_and_ports() {
        for (exceptions, url, is_direct) in [
            ("*", "http://192.0.2.1:7600", true),
            ("other, *", "http://[2001:db8::1]", true),
            ("192.0.2.0/24", "http://192.0.2.1", true),
            ("192.0.2.1:80", "http://192.0.2.1", true),
            ("[2001:db8::1]:7600", "http://[2001:db8::1]:7600", true),
            ("2001:db8::1:7600", "http://[2001:db8::1]:7600", false),
            ("locks.test:7600", "http://locks.test:7600", true),
            ("locks.test:7601", "http://locks.test:7600", false),
            ("*.locks.test", "http://a.locks.test", true),
            ("*.locks.test", "http://blocks.test", false),
            ("", "http://locks.test", false),
        ] {
            let env = [("http_proxy", "proxy:3128"), ("NO_PROXY", exceptions)];
            let expected = (!is_direct).then(|| "proxy:3128".to_owned());
            assert_eq!(find(&env, url).unwrap(), expected, "{exceptions} {url}");
        }
    }

    #[test]
    fn socks_in_all_proxy_is_ignored() {
        let env = [("ALL_PROXY", "socks5://proxy:1080")];
        assert_eq!(find(&env, "https://locks.test").unwrap(), None);
    }

    #[test]
    fn an_unescaped_password_is_refused_without_showing_it() {
        for password in ["4711/s3cret", "4711#s3cret", "4711?s3cret", "4711 s3cret"] {
            let url = format!("http://alice:{password}@proxy:3128");
            let error = find(&[("HTTPS_PROXY", &url)], "https://locks.test").unwrap_err();
            for part in ["alice", "4711", "s3cret"] {
                assert!(!error.0.contains(part), "{error}");
            }
        }
    }
}
