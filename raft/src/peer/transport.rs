//! Opens and accepts streams of bytes: over TCP, or in a simulation.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use evermind_lock::command::NodeId;
use openraft::base::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};

use super::auth::certificate::CertificateNames;

/// A bidirectional byte stream.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// The stream of one connection.
pub type PeerStream = Box<dyn Stream>;

/// Opens outbound connections to peers.
pub trait Connect: Send + Sync + 'static {
    /// Resolves `host:port` to `ip:port` addresses; fails if the look-up fails or exceeds `within`.
    /// The default returns `address` unchanged, leaving name resolution to [`Connect::connect`].
    fn resolve<'a>(
        &'a self,
        address: &'a str,
        _within: Duration,
    ) -> BoxFuture<'a, io::Result<Vec<String>>> {
        Box::pin(std::future::ready(Ok(vec![address.to_owned()])))
    }

    /// Opens a stream to an address from [`Connect::resolve`]. The caller applies the timeout.
    fn connect(&self, address: String) -> BoxFuture<'static, io::Result<PeerStream>>;
}

/// Accepts inbound connections from peers.
pub trait Listen: Send + 'static {
    /// Returns the next stream and its remote address. Cancel-safe.
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(PeerStream, SocketAddr)>>;
}

/// Connects over TCP with `TCP_NODELAY`, because the transport batches its frames itself.
#[derive(Debug, Clone, Copy, Default)]
pub struct Tcp;

impl Connect for Tcp {
    fn connect(&self, address: String) -> BoxFuture<'static, io::Result<PeerStream>> {
        Box::pin(async move {
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            Ok(Box::new(stream) as PeerStream)
        })
    }
}

impl Listen for Box<dyn Listen> {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(PeerStream, SocketAddr)>> {
        (**self).accept()
    }
}

impl Listen for TcpListener {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(PeerStream, SocketAddr)>> {
        Box::pin(async move {
            let (stream, from) = TcpListener::accept(self).await?;
            stream.set_nodelay(true)?;
            Ok((Box::new(stream) as PeerStream, from))
        })
    }
}

/// One end of a connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Side {
    /// The end that connected.
    Dialer {
        /// The dialed address, as `host:port`.
        address: String,
        /// The node id expected at the dialed address; 0 for any.
        node: NodeId,
    },
    /// The end that accepted.
    Acceptor,
}

/// The properties of a TLS session that the handshake uses.
pub struct SecureSession {
    /// The TLS channel binding: a secret value unique to this session (RFC 8446, section 7.5).
    pub binding: [u8; 32],
    /// The names in the peer's certificate. TLS verifies its chain, and the handshake its names.
    pub certificate: CertificateNames,
}

/// A stream, and its TLS session if it has one.
pub type Wrapped = (PeerStream, Option<SecureSession>);

/// Wraps a peer stream, for example in TLS, before the peer handshake and within its timeout.
pub trait Wrap: Send + Sync + 'static {
    /// Wraps a new stream, for example in TLS. Fails on an I/O error or a rejected certificate.
    fn wrap(&self, stream: PeerStream, side: Side) -> BoxFuture<'static, io::Result<Wrapped>>;

    /// Returns the names in this node's current certificate; `None` without TLS.
    fn certificate(&self) -> Option<CertificateNames> {
        None
    }
}

/// A [`Wrap`] without encryption, which leaves the stream unchanged.
#[derive(Debug, Clone, Copy, Default)]
pub struct Plain;

impl Wrap for Plain {
    fn wrap(&self, stream: PeerStream, _side: Side) -> BoxFuture<'static, io::Result<Wrapped>> {
        Box::pin(std::future::ready(Ok((stream, None))))
    }
}
