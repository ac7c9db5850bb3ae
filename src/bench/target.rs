//! A node that the benchmark sends requests to.

use std::io;
use std::sync::Arc;

use evermind_client::{DnsError, Endpoint, LOOKUP_TIMEOUT, Resolver};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::http1::HttpConnection;

pub(super) trait Stream: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}

pub(super) type Connection = HttpConnection<Box<dyn Stream>>;

pub(super) struct Target {
    address: String,
    tls: Option<(ServerName<'static>, TlsConnector)>,
}

impl Target {
    pub(super) fn new(endpoint: &Endpoint, tls: &Arc<ClientConfig>) -> Self {
        let name = ServerName::try_from(endpoint.host().to_owned());
        let name = name.ok().filter(|_| endpoint.is_https());
        Self {
            address: endpoint.host_and_port(),
            tls: name.map(|name| (name, TlsConnector::from(Arc::clone(tls)))),
        }
    }

    pub(super) async fn open(&self, api_key: &str) -> io::Result<Connection> {
        let found = Resolver::system()
            .resolve(&self.address, LOOKUP_TIMEOUT)
            .await;
        let addresses = found.or_else(DnsError::or_last_known);
        let stream = TcpStream::connect(&addresses.map_err(io::Error::other)?[..]).await?;
        stream.set_nodelay(true)?;
        let stream: Box<dyn Stream> = match &self.tls {
            Some((name, connector)) => Box::new(connector.connect(name.clone(), stream).await?),
            None => Box::new(stream),
        };
        Ok(HttpConnection::over(stream, &self.address, api_key))
    }
}
