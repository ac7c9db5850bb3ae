//! The listeners for HTTP and Redis clients, with or without TLS.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use evermind_api::{Accepted, Listen, Socket};
use evermind_process::exit::Failure;
use evermind_process::runtime::single_threaded;
use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio_rustls::server::TlsStream;

use super::client_acceptor::ClientAcceptor;
use super::credentials::Credentials;

/// First byte of a TLS handshake record (RFC 8446, section 5.1). No HTTP request or Redis
/// command starts with it.
const HANDSHAKE: u8 = 0x16;

const HTTP_REFUSAL: &[u8] = b"HTTP/1.1 400 Bad Request\r\nserver: evermind\r\nconnection: close\r\n\
    content-type: text/plain\r\ncontent-length: 52\r\n\r\nThis port uses TLS: write https:// instead of http.\n";
const REDIS_REFUSAL: &[u8] = b"-ERR this port uses TLS: write rediss:// instead of redis://\r\n";

/// A dedicated thread for the TLS handshakes of clients. When a node fails, all its clients
/// reconnect at once; this thread limits their handshakes to one core and keeps the workers free.
/// It has the usual priority: holders wait for these handshakes to renew their locks.
#[derive(Clone)]
struct Handshakes(Handle);

impl Handshakes {
    fn start() -> Result<Self, Failure> {
        let runtime = single_threaded()?;
        let handle = runtime.handle().clone();
        let thread = std::thread::Builder::new().name("tls-handshakes".to_owned());
        thread
            .spawn(move || runtime.block_on(std::future::pending::<()>()))
            .map_err(|error| Failure::new(format!("cannot start a thread: {error}")))?;
        Ok(Self(handle))
    }

    /// Runs a TLS handshake on the dedicated handshake thread. Dropping the future cancels the
    /// handshake.
    async fn run(
        &self,
        acceptor: Arc<ClientAcceptor>,
        stream: TcpStream,
    ) -> io::Result<TlsStream<TcpStream>> {
        let handshake = async move {
            // Under overload, the client may have given up while its handshake was queued.
            if stream.has_ended() {
                return Err(io::ErrorKind::ConnectionAborted.into());
            }
            acceptor.accept(stream).await
        };
        let mut task = JoinSet::new();
        task.spawn_on(handshake, &self.0);
        let ended = task
            .join_next()
            .await
            .expect("the set contains the handshake task");
        ended.map_err(io::Error::other)?
    }
}

pub(crate) struct ClientListener {
    listener: TcpListener,
    tls: Option<(Arc<Credentials>, Handshakes)>,
    /// The reply to a client without TLS, if TLS is configured. `None` accepts such a client.
    refusal: Option<&'static [u8]>,
}

impl ClientListener {
    pub(crate) fn http(
        listener: TcpListener,
        credentials: Option<&Arc<Credentials>>,
        allows_plain: bool,
    ) -> Result<Self, Failure> {
        let handshakes = credentials.map(|_| Handshakes::start()).transpose()?;
        Ok(Self {
            listener,
            tls: credentials.cloned().zip(handshakes),
            refusal: (!allows_plain).then_some(HTTP_REFUSAL),
        })
    }

    /// Returns a listener for Redis clients with the same TLS rules and handshake thread.
    pub(crate) fn redis(&self, listener: TcpListener) -> Self {
        Self {
            listener,
            tls: self.tls.clone(),
            refusal: self.refusal.and(Some(REDIS_REFUSAL)),
        }
    }
}

impl Listen for ClientListener {
    type Socket = ClientSocket;
    type Opening = BoxFuture<'static, io::Result<ClientSocket>>;

    async fn accept(&mut self) -> io::Result<Accepted<Self::Opening>> {
        let accepted = Listen::accept(&mut self.listener).await?;
        let tls = self.tls.clone();
        let refusal = self.refusal;
        let opening = async move {
            let stream = accepted.opening.await?;
            match tls {
                Some(tls) => open(stream, &tls, refusal).await,
                None => Ok(ClientSocket::Plain(stream)),
            }
        };
        Ok(Accepted {
            opening: Box::pin(opening),
            from: accepted.from,
            has_ended: accepted.has_ended,
        })
    }
}

async fn open(
    mut stream: TcpStream,
    (credentials, handshakes): &(Arc<Credentials>, Handshakes),
    refusal: Option<&[u8]>,
) -> io::Result<ClientSocket> {
    let mut first = [0];
    if stream.peek(&mut first).await? == 0 || first[0] == HANDSHAKE {
        let acceptor = Arc::clone(&credentials.current().accept_clients);
        let stream = handshakes.run(acceptor, stream).await?;
        return Ok(ClientSocket::Tls(Box::new(stream)));
    }
    let Some(refusal) = refusal else {
        return Ok(ClientSocket::Plain(stream));
    };
    stream.write_all(refusal).await?;
    stream.shutdown().await?;
    Err(io::ErrorKind::ConnectionRefused.into())
}

pub(crate) enum ClientSocket {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

impl Socket for ClientSocket {
    fn is_tls(&self) -> bool {
        matches!(self, Self::Tls(_))
    }

    fn has_ended(&self) -> bool {
        match self {
            Self::Plain(stream) => stream.has_ended(),
            Self::Tls(stream) => stream.get_ref().0.has_ended(),
        }
    }
}

macro_rules! of_stream {
    ($self:ident, $stream:ident => $call:expr) => {
        match $self.get_mut() {
            ClientSocket::Plain($stream) => $call,
            ClientSocket::Tls($stream) => $call,
        }
    };
}

impl AsyncRead for ClientSocket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        of_stream!(self, stream => Pin::new(stream).poll_read(cx, buffer))
    }
}

impl AsyncWrite for ClientSocket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        of_stream!(self, stream => Pin::new(stream).poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        of_stream!(self, stream => Pin::new(stream).poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Self::Plain(stream) => stream.is_write_vectored(),
            Self::Tls(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        of_stream!(self, stream => Pin::new(stream).poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        of_stream!(self, stream => Pin::new(stream).poll_shutdown(cx))
    }
}
