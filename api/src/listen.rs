//! Abstracts the listener, so that connections can be TCP, TLS or simulated.

#[cfg(test)]
mod tests;

use std::convert::Infallible;
use std::future::{Future, Ready, ready};
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use evermind_raft::log_throttle::LogThrottle;
use futures_util::FutureExt as _;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{coop, yield_now};
use tokio::time::{Instant, sleep};

use crate::admission::slots::{Slot, Slots};

/// The initial backoff after `accept` fails, doubled on each failure up to [`ACCEPT_PAUSE_MAX`].
/// Without it, a process that has no file descriptors left would spin.
const ACCEPT_PAUSE_MIN: Duration = Duration::from_millis(5);
/// Caps the backoff, so that the listener resumes soon after file descriptors are free again.
const ACCEPT_PAUSE_MAX: Duration = Duration::from_secs(1);

/// The interval at which the accept loop checks whether evicted connections have closed.
const CLEARING_PAUSE: Duration = Duration::from_millis(1);

/// The number of connections that a listener serves before it yields to the other tasks. It serves
/// one for each request that they answer if that is more, so a busy node still admits holders.
const CONNECTIONS_PER_TURN_MIN: u64 = 128;
/// The number of abandoned connections that count as one served connection.
const DISCARDS_PER_CONNECTION: u64 = 2;

/// A client that half-closes its connection after its request looks like one that has given up. So
/// a listener discards such connections only once its backlog has not been empty for this long.
const DISCARD_AFTER: Duration = Duration::from_secs(1);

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

/// A connection from the listen backlog.
pub struct Accepted<O> {
    /// The future that establishes the connection.
    pub opening: O,
    /// The address of the client.
    pub from: IpAddr,
    /// True if the client closed the connection while it was in the backlog.
    pub has_ended: bool,
}

/// A listener that accepts client connections.
pub trait Listen: Send {
    /// The type of an established connection.
    type Socket: Socket;

    /// The future that establishes an accepted connection, for example with a TLS handshake. It
    /// runs in the connection's task, with a timeout.
    type Opening: Future<Output = io::Result<Self::Socket>> + Send + 'static;

    /// Waits for the next connection. Cancel-safe. Fails if the operating system cannot accept it,
    /// for example without free file descriptors.
    fn accept(&mut self) -> impl Future<Output = io::Result<Accepted<Self::Opening>>> + Send;
}

impl Listen for TcpListener {
    type Socket = TcpStream;
    type Opening = Ready<io::Result<TcpStream>>;

    async fn accept(&mut self) -> io::Result<Accepted<Self::Opening>> {
        let (stream, from) = TcpListener::accept(self).await?;
        let has_ended = stream.has_ended();
        // A response is one small write: waiting for a full packet would only delay it.
        let _ = stream.set_nodelay(true);
        Ok(Accepted {
            opening: ready(Ok(stream)),
            // A socket for both IP versions reports IPv4 clients as ::ffff:a.b.c.d.
            from: from.ip().to_canonical(),
            has_ended,
        })
    }
}

/// Accepts connections for ever, gives each a slot, and passes it to `serve`.
///
/// Under overload, the backlog fills with connections whose clients have given up. Those are closed
/// unread, so that a holder behind them is reached sooner.
pub(crate) async fn accept<L: Listen>(
    listener: &mut L,
    slots: &Arc<Slots>,
    mut serve: impl FnMut(L::Opening, IpAddr, Arc<Slot>),
) {
    let mut empty_at = Instant::now();
    let mut answers = 0;
    loop {
        let mut budget = answers.max(CONNECTIONS_PER_TURN_MIN) * DISCARDS_PER_CONNECTION;
        while budget > 0 {
            while slots.has_too_many_closing() {
                sleep(CLEARING_PAUSE).await;
            }
            // Without `unconstrained`, the end of tokio's own budget would look like an empty backlog.
            let queued = coop::unconstrained(next_connection(listener)).now_or_never();
            let accepted = if let Some(accepted) = queued {
                accepted
            } else {
                let accepted = next_connection(listener).await;
                empty_at = Instant::now();
                accepted
            };
            if accepted.has_ended && empty_at.elapsed() > DISCARD_AFTER {
                budget -= 1;
            } else {
                budget = budget.saturating_sub(DISCARDS_PER_CONNECTION);
                let Accepted { opening, from, .. } = accepted;
                serve(opening, from, Arc::new(slots.take(from)));
            }
        }
        let before = slots.answers();
        yield_now().await;
        answers = slots.answers() - before;
    }
}

/// Closes each connection at once, for ever. In the backlog, its client would wait for a timeout
/// before it tries another node.
pub async fn close_connections(listener: &mut impl Listen) -> Infallible {
    loop {
        drop(next_connection(listener).await);
    }
}

async fn next_connection<L: Listen>(listener: &mut L) -> Accepted<L::Opening> {
    static FAILED: LogThrottle = LogThrottle::new();
    let mut pause = ACCEPT_PAUSE_MIN;
    loop {
        match listener.accept().await {
            Ok(accepted) => return accepted,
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
