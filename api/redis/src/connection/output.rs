//! The replies of a connection, on their way to its socket.

use std::time::Duration;

use evermind_api::Socket;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

use crate::resp::{Protocol, Reply};

/// Replies are written once they take this many bytes, so a client that does not read them
/// occupies little memory.
const BUFFERED_BYTES_MAX: usize = 16 * 1024;
/// The capacity that the buffer keeps between writes.
const IDLE_BUFFER_BYTES_MAX: usize = 2 * 1024;

/// The most bytes that are read and discarded before a close, and the time for it. Closing a socket
/// with unread bytes resets it, and the client would lose the last replies.
const DISCARD_BYTES_MAX: u64 = 4 * 1024 * 1024;
/// Bounds the discarding, so that a client that never closes its end cannot keep the connection.
const DISCARD_TIMEOUT: Duration = Duration::from_millis(500);

/// The connection must close, after the replies so far.
pub(super) struct Close;

pub(super) struct Output<S> {
    pub(super) socket: S,
    pub(super) protocol: Protocol,
    buffer: Vec<u8>,
    write_timeout: Duration,
    /// True if a write has failed, perhaps in the middle of a reply.
    is_broken: bool,
}

impl<S: Socket> Output<S> {
    pub(super) fn new(socket: S, write_timeout: Duration) -> Self {
        Self {
            socket,
            protocol: Protocol::default(),
            buffer: Vec::new(),
            write_timeout,
            is_broken: false,
        }
    }

    pub(super) async fn send(&mut self, reply: Reply) -> Result<(), Close> {
        reply.encode(self.protocol, &mut self.buffer);
        if self.buffer.len() >= BUFFERED_BYTES_MAX {
            self.flush().await?;
        }
        Ok(())
    }

    /// Sends a last reply.
    pub(super) fn close_with(&mut self, reply: &Reply) -> Close {
        reply.encode(self.protocol, &mut self.buffer);
        Close
    }

    pub(super) async fn flush(&mut self) -> Result<(), Close> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let writing = async {
            self.socket.write_all(&self.buffer).await?;
            self.socket.flush().await
        };
        self.is_broken = !matches!(timeout(self.write_timeout, writing).await, Ok(Ok(())));
        self.buffer.clear();
        self.buffer.shrink_to(IDLE_BUFFER_BYTES_MAX);
        if self.is_broken { Err(Close) } else { Ok(()) }
    }

    pub(super) async fn close(mut self) {
        if self.is_broken || self.flush().await.is_err() {
            return;
        }
        let discarding = async {
            self.socket.shutdown().await?;
            let mut rest = (&mut self.socket).take(DISCARD_BYTES_MAX);
            tokio::io::copy(&mut rest, &mut tokio::io::sink()).await
        };
        let _ = timeout(DISCARD_TIMEOUT, discarding).await;
    }
}
