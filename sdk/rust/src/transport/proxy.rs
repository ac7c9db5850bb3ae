//! The outbound HTTP proxy of an endpoint.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::io;
use std::net::IpAddr;
use std::task::{Context, Poll};

use http::header::PROXY_AUTHORIZATION;
use http::{Request, Uri};
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tower_service::Service;

use crate::endpoint::Endpoint;

#[derive(Clone)]
pub(super) struct Proxy(Intercept);

impl Proxy {
    /// Returns the proxy for `endpoint`. Loopback has none: it would be the proxy's own machine.
    pub(super) fn find(proxies: &Matcher, endpoint: &Endpoint) -> Option<Self> {
        let host = endpoint.host().trim_end_matches('.').to_ascii_lowercase();
        let is_local = match host.parse().map(|address: IpAddr| address.to_canonical()) {
            Ok(address) => address.is_loopback() || address.is_unspecified(),
            Err(_) => host.rsplit('.').next() == Some("localhost"),
        };
        let proxy = proxies.intercept(&endpoint.to_string().parse().ok()?);
        proxy.filter(|_| !is_local).map(Self)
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
        if self.0.uri().scheme_str() != Some("http") {
            return Err(self.error("only an http:// proxy is supported"));
        }
        let stream = connecting.await.map_err(|error| self.error(error))?;
        if !endpoint.is_https() {
            return Ok(stream);
        }
        let mut tunnel = Tunnel::new(self.0.uri().clone(), Connected(Some(stream)));
        if let Some(credentials) = self.0.basic_auth() {
            tunnel = tunnel.with_auth(credentials.clone());
        }
        let target = endpoint.to_string().parse().map_err(io::Error::other)?;
        let stream = tunnel.call(target).await;
        Ok(stream.map_err(|error| self.error(error))?.into_inner())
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

/// Gives a [`Tunnel`] a connection that is already open.
struct Connected(Option<TcpStream>);

impl Service<Uri> for Connected {
    type Response = TokioIo<TcpStream>;
    type Error = Infallible;
    type Future = Ready<Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let stream = self.0.take().expect("a tunnel connects once");
        ready(Ok(TokioIo::new(stream)))
    }
}
