//! Tracks open peer TLS connections, and closes them when their certificates become invalid.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use evermind_raft::peer::PeerStream;
use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;

/// A peer's certificate, followed by its intermediate CA certificates.
pub(super) type PeerChain = Vec<CertificateDer<'static>>;

/// The peer certificate chain of each open connection. Removing an entry closes its connection.
#[derive(Debug, Default)]
pub(super) struct Connections(Mutex<Vec<(PeerChain, oneshot::Sender<()>)>>);

impl Connections {
    /// Wraps the stream so that it fails once [`Connections::retain`] rejects `chain`.
    pub(super) fn add(&self, stream: PeerStream, chain: PeerChain) -> PeerStream {
        let (entry, removed) = oneshot::channel();
        let mut open = self.0.lock();
        open.retain(|(_, entry)| !entry.is_closed());
        open.push((chain, entry));
        Box::new(Revocable { stream, removed })
    }

    pub(super) fn retain(&self, is_accepted: impl Fn(&PeerChain) -> bool) {
        let mut open = self.0.lock();
        open.retain(|(chain, entry)| !entry.is_closed() && is_accepted(chain));
    }
}

/// A peer stream whose reads fail once the peer's certificate is rejected, which closes it.
struct Revocable {
    stream: PeerStream,
    removed: oneshot::Receiver<()>,
}

impl AsyncRead for Revocable {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.removed.is_terminated() || Pin::new(&mut self.removed).poll(cx).is_ready() {
            let why = "the certificate of the peer is no longer accepted";
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::ConnectionAborted, why)));
        }
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Revocable {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
