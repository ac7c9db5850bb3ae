//! An open port.

use std::collections::VecDeque;
use std::future::{Ready, poll_fn, ready};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::task::{Context, Poll, Waker};

use evermind_raft::peer::PeerStream;
use openraft::base::BoxFuture;

use super::{HostId, Net, SimStream};

/// Connections that were not accepted yet.
#[derive(Default)]
pub(super) struct Backlog {
    waiting: VecDeque<(SimStream, HostId)>,
    waker: Option<Waker>,
}

impl Backlog {
    pub(super) fn push(&mut self, stream: SimStream, from: HostId) {
        self.waiting.push_back((stream, from));
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

/// An open port. It is closed when this is dropped.
pub struct SimListener {
    net: Net,
    host: HostId,
    port: u16,
}

impl SimListener {
    pub(super) fn new(net: Net, host: HostId, port: u16) -> io::Result<Self> {
        let taken = {
            let mut inner = net.lock();
            let taken = inner.listeners.contains_key(&(host, port));
            if !taken {
                inner.listeners.insert((host, port), Backlog::default());
            }
            taken
        };
        if taken {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        Ok(Self { net, host, port })
    }

    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<io::Result<(SimStream, HostId)>> {
        let mut inner = self.net.lock();
        let Some(backlog) = inner.listeners.get_mut(&(self.host, self.port)) else {
            return Poll::Ready(Err(io::ErrorKind::NotConnected.into()));
        };
        if let Some(accepted) = backlog.waiting.pop_front() {
            return Poll::Ready(Ok(accepted));
        }
        backlog.waker = Some(cx.waker().clone());
        Poll::Pending
    }

    async fn next(&self) -> io::Result<(SimStream, SocketAddr)> {
        let (stream, from) = poll_fn(|cx| self.poll_accept(cx)).await?;
        let last = u8::try_from(from).unwrap_or(u8::MAX);
        let address = IpAddr::V4(Ipv4Addr::new(10, 0, 0, last));
        Ok((stream, SocketAddr::new(address, 40_000)))
    }
}

impl evermind_raft::peer::Listen for SimListener {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(PeerStream, SocketAddr)>> {
        Box::pin(async move {
            let (stream, from) = self.next().await?;
            Ok((Box::new(stream) as PeerStream, from))
        })
    }
}

impl evermind_api::Socket for SimStream {}

impl evermind_api::Listen for SimListener {
    type Socket = SimStream;
    type Opening = Ready<io::Result<SimStream>>;

    async fn accept(&mut self) -> io::Result<evermind_api::Accepted<Self::Opening>> {
        let (stream, from) = self.next().await?;
        Ok(evermind_api::Accepted {
            opening: ready(Ok(stream)),
            from: from.ip(),
            has_ended: false,
        })
    }
}

impl Drop for SimListener {
    fn drop(&mut self) {
        // Outside of the lock, which closing the waiting connections takes again.
        let backlog = self.net.lock().listeners.remove(&(self.host, self.port));
        drop(backlog);
    }
}
