//! The outbound HTTP proxy of an endpoint.

use std::io;

use http::Request;
use http::header::PROXY_AUTHORIZATION;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

use crate::connect_error::ProxyError;
use crate::endpoint::Endpoint;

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
        #[allow(
            deprecated,
            reason = "its successor would raise the version of hyper-util that users need"
        )]
        let matcher = Matcher::builder().all(url).build();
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
