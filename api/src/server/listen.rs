//! Abstracts the listener, so that connections can be TCP, TLS or simulated.

use std::future::{Future, Ready, ready};
use std::io;
use std::net::SocketAddr;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};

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

#[cfg(all(test, target_os = "linux"))]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use std::io::Write as _;
    use std::time::{Duration, Instant};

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
