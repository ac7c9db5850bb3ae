//! Abstracts the listener, so that connections can be TCP, TLS or simulated.

use std::convert::Infallible;
use std::future::{Future, Ready, ready};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use evermind_raft::log_throttle::LogThrottle;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

use crate::admission::slots::{Slot, Slots};

/// The initial backoff after `accept` fails, doubled on each failure up to [`ACCEPT_PAUSE_MAX`].
/// Without it, a process that has no file descriptors left would spin.
const ACCEPT_PAUSE_MIN: Duration = Duration::from_millis(5);
/// Caps the backoff, so that the listener resumes soon after file descriptors are free again.
const ACCEPT_PAUSE_MAX: Duration = Duration::from_secs(1);

/// The interval at which the accept loop checks whether evicted connections have closed.
const CLEARING_PAUSE: Duration = Duration::from_millis(1);

/// A connection to a client.
pub trait Socket: AsyncRead + AsyncWrite + Send + Unpin + 'static {
    /// Returns `true` if the client has closed the connection, even if unread bytes remain, and
    /// `false` if it is open or its state is unknown. Queries the operating system directly,
    /// because the async runtime may not have noticed yet.
    fn has_ended(&self) -> bool {
        false
    }

    /// Returns `true` if the connection uses TLS.
    fn is_tls(&self) -> bool {
        false
    }
}

impl Socket for TcpStream {
    #[cfg(target_os = "linux")]
    fn has_ended(&self) -> bool {
        use rustix::event::{PollFd, PollFlags, Timespec, poll};
        let at_once = Timespec {
            tv_sec: 0,
            tv_nsec: 0,
        };
        // `RDHUP` also reports a reset.
        let mut polled = [PollFd::new(self, PollFlags::RDHUP)];
        matches!(poll(&mut polled, Some(&at_once)), Ok(1..))
    }

    /// Returns `true` if the client has closed the connection. This version peeks at the socket, so
    /// it detects the close only after all received bytes have been read.
    #[cfg(not(target_os = "linux"))]
    fn has_ended(&self) -> bool {
        use nix::errno::Errno;
        use nix::sys::socket::{MsgFlags, recv};
        use std::os::fd::AsRawFd as _;
        let flags = MsgFlags::MSG_PEEK | MsgFlags::MSG_DONTWAIT;
        match recv(self.as_raw_fd(), &mut [0], flags) {
            Ok(read) => read == 0,
            Err(error) => !matches!(error, Errno::EAGAIN | Errno::EINTR),
        }
    }
}

/// A listener that accepts client connections.
pub trait Listen: Send {
    /// The type of an established connection.
    type Socket: Socket;

    /// The future that establishes an accepted connection, for example with a TLS handshake. It
    /// runs in the connection's task, with a timeout.
    type Opening: Future<Output = io::Result<Self::Socket>> + Send + 'static;

    /// Waits for the next connection, and returns it with the address of the client. Cancel-safe.
    /// Fails if the operating system cannot accept it, for example without free file descriptors.
    fn accept(&mut self) -> impl Future<Output = io::Result<(Self::Opening, SocketAddr)>> + Send;
}

impl Listen for TcpListener {
    type Socket = TcpStream;
    type Opening = Ready<io::Result<TcpStream>>;

    async fn accept(&mut self) -> io::Result<(Self::Opening, SocketAddr)> {
        let (stream, from) = TcpListener::accept(self).await?;
        // A response is one small write: waiting for a full packet would only delay it.
        let _ = stream.set_nodelay(true);
        Ok((ready(Ok(stream)), from))
    }
}

/// Accepts connections for ever, gives each a slot, and passes it to `serve`.
pub(crate) async fn accept<L: Listen>(
    listener: &mut L,
    slots: &Arc<Slots>,
    mut serve: impl FnMut(L::Opening, IpAddr, Arc<Slot>),
) {
    loop {
        while slots.has_too_many_closing() {
            sleep(CLEARING_PAUSE).await;
        }
        let (opening, from) = next_connection(listener).await;
        serve(opening, from, Arc::new(slots.take(from)));
    }
}

/// Closes each connection at once, for ever. In the backlog, its client would wait for a timeout
/// before it tries another node.
pub async fn close_connections(listener: &mut impl Listen) -> Infallible {
    loop {
        drop(next_connection(listener).await);
    }
}

async fn next_connection<L: Listen>(listener: &mut L) -> (L::Opening, IpAddr) {
    static FAILED: LogThrottle = LogThrottle::new();
    let mut pause = ACCEPT_PAUSE_MIN;
    loop {
        match listener.accept().await {
            Ok((opening, from)) => return (opening, from.ip()),
            Err(error) => {
                if let Some(times) = FAILED.due(()) {
                    tracing::warn!(%error, times, "failed to accept a connection");
                }
                sleep(pause).await;
                pause = (pause * 2).min(ACCEPT_PAUSE_MAX);
            }
        }
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::io::Write as _;
    use std::time::Instant;

    use super::*;

    #[tokio::test]
    async fn a_close_is_detected_despite_unread_bytes() {
        let mut listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        for (sent, resets) in [("", false), ("", true), ("G", false), ("G", true)] {
            let mut client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let (socket, _) = Listen::accept(&mut listener).await.unwrap();
            let socket = socket.await.unwrap();
            client.write_all(sent.as_bytes()).unwrap();
            assert!(!socket.has_ended());
            client.set_nonblocking(true).unwrap();
            let client = TcpStream::from_std(client).unwrap();
            if resets {
                client.set_zero_linger().unwrap();
            }
            drop(client);
            // Loops without yielding to the runtime.
            let since = Instant::now();
            while !socket.has_ended() {
                assert!(
                    since.elapsed() < Duration::from_secs(5),
                    "{sent:?} {resets}"
                );
            }
        }
    }
}
