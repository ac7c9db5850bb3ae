//! A socket wrapper that reports reads and writes to the connection's phase.

use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::connection_phase::ConnectionPhase;
use crate::limits::AHEAD_BYTES_MAX;
use crate::listen::Socket;

/// A socket wrapper that detects disconnects. Hyper stops reading while it has buffered bytes of a
/// pipelined request, so it would miss EOF. While a request is being served, this wrapper reads
/// ahead, and buffers a bounded amount of data for hyper.
pub(crate) struct ObservedStream<S> {
    stream: S,
    phase: Arc<ConnectionPhase>,
    /// Bytes that were read from the socket but not yet passed to hyper.
    ahead: BytesMut,
    /// EOF was read: nothing follows the bytes in `ahead`.
    ended: bool,
    /// True if hyper has tried to read since the last flush, and so will detect EOF itself.
    hyper_reads: bool,
}

impl<S: Socket> ObservedStream<S> {
    pub(crate) fn new(stream: S, phase: Arc<ConnectionPhase>) -> Self {
        Self {
            stream,
            phase,
            ahead: BytesMut::new(),
            ended: false,
            hyper_reads: false,
        }
    }

    /// Reads pipelined bytes until EOF or the buffer limit. An error closes the connection, and
    /// cancels its request.
    fn read_ahead(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        while !self.ended {
            if self.ahead.len() >= AHEAD_BYTES_MAX {
                // EOF cannot be detected without reading further.
                self.phase.sent_too_far_ahead();
                return Ok(());
            }
            let mut chunk = [MaybeUninit::uninit(); 2048];
            let mut chunk = ReadBuf::uninit(&mut chunk);
            match Pin::new(&mut self.stream).poll_read(cx, &mut chunk) {
                Poll::Pending => return Ok(()),
                Poll::Ready(read) => read?,
            }
            self.ended = chunk.filled().is_empty();
            self.ahead.extend_from_slice(chunk.filled());
        }
        if self.phase.half_closed() {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        Ok(())
    }

    fn observe_write(&self, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        match &written {
            Poll::Ready(Ok(bytes)) => self.phase.sent(*bytes),
            Poll::Ready(Err(_)) => {}
            Poll::Pending => self.phase.blocked(),
        }
        written
    }

    /// Fails if the response that is about to be written grants a lock to a client that has
    /// disconnected. Only applies if the client had to wait for the lock.
    fn before_write(&self) -> io::Result<()> {
        if self.phase.has_grant() && (self.phase.is_half_closed() || self.stream.has_ended()) {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        Ok(())
    }
}

impl<S: Socket> AsyncRead for ObservedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.hyper_reads = false;
        if !self.ahead.is_empty() {
            let length = self.ahead.len().min(buffer.remaining());
            buffer.put_slice(&self.ahead[..length]);
            self.ahead.advance(length);
            if self.ahead.is_empty() {
                self.ahead = BytesMut::new();
            }
            self.phase.received();
            return Poll::Ready(Ok(()));
        }
        if !self.ended {
            let before = buffer.filled().len();
            let read = Pin::new(&mut self.stream).poll_read(cx, buffer);
            self.hyper_reads = read.is_pending();
            ready!(read)?;
            if buffer.filled().len() > before {
                self.phase.received();
                return Poll::Ready(Ok(()));
            }
            self.ended = buffer.remaining() > 0;
        }
        if self.ended && !self.phase.half_closed() {
            // Hyper would cancel the request if it saw this EOF. No waker is needed: after each
            // poll, the connection's task checks the phase and sets its timer.
            return Poll::Pending;
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: Socket> AsyncWrite for ObservedStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.before_write()?;
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.observe_write(written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.before_write()?;
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, slices);
        self.observe_write(written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
        self.phase.flushed();
        // Hyper flushes at the end of every poll, regardless of what it waits for.
        if self.phase.awaits_response() && !self.hyper_reads {
            self.read_ahead(cx)?;
        }
        self.hyper_reads = false;
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
