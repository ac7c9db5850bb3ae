//! Splits a stream of bytes into frames: a length, then that many bytes.

use std::io;
use std::task::Poll;

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};

pub(crate) const PREFIX_BYTES: usize = 4;
/// Maximum bytes to allocate ahead of the received data, because a frame's length is untrusted.
const READ_AHEAD_BYTES: usize = 64 << 10;
/// Minimum buffer space for a read, so that small frames share a system call.
const READ_BYTES_MIN: usize = 16 << 10;

#[derive(Debug, thiserror::Error)]
pub(crate) enum FrameError {
    #[error("invalid frame length {length}: expected 1 to {max} bytes")]
    Length { length: u32, max: usize },
    #[error("the connection was closed in the middle of a frame")]
    CutShort,
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The reader yields to other futures in its task after reading this many frames in a row.
const TURN_FRAMES: usize = 128;
/// The reader yields to other futures in its task after reading this many bytes in a row.
const TURN_BYTES: usize = 256 << 10;

/// The result of [`FrameReader::receive`].
pub(crate) enum Received {
    /// A frame, without its length.
    Frame(Bytes),
    /// Some bytes of a frame that is not complete yet.
    Partial,
    /// The stream ended between two frames.
    End,
}

pub(crate) struct FrameReader<R> {
    stream: R,
    buffer: BytesMut,
    max: usize,
    turn_frames: usize,
    turn_bytes: usize,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    pub(crate) fn new(stream: R, max: usize) -> Self {
        Self {
            stream,
            buffer: BytesMut::new(),
            max,
            turn_frames: 0,
            turn_bytes: 0,
        }
    }

    pub(crate) fn allow(&mut self, max: usize) {
        self.max = max;
    }

    /// Returns the next frame without its length; `None` if the stream ended between frames.
    /// Cancel-safe.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, FrameError> {
        loop {
            match self.receive().await? {
                Received::Frame(frame) => return Ok(Some(frame)),
                Received::Partial => {}
                Received::End => return Ok(None),
            }
        }
    }

    /// Works like [`Self::next`], but returns as soon as any bytes arrive. On a slow link, a large
    /// frame takes longer than the timeout for a silent peer.
    pub(crate) async fn receive(&mut self) -> Result<Received, FrameError> {
        if self.turn_frames >= TURN_FRAMES || self.turn_bytes >= TURN_BYTES {
            self.turn_frames = 0;
            self.turn_bytes = 0;
            pause().await;
        }
        let mut has_read = false;
        loop {
            let needed_bytes = self.needed_bytes()?;
            if self.buffer.len() >= needed_bytes && needed_bytes > PREFIX_BYTES {
                self.turn_frames += 1;
                self.turn_bytes += needed_bytes;
                self.buffer.advance(PREFIX_BYTES);
                let frame = self.buffer.split_to(needed_bytes - PREFIX_BYTES).freeze();
                return Ok(Received::Frame(frame));
            }
            if has_read {
                return Ok(Received::Partial);
            }
            has_read = true;
            self.buffer.reserve(
                (needed_bytes - self.buffer.len())
                    .clamp(self.max.min(READ_BYTES_MIN), READ_AHEAD_BYTES),
            );
            if self.stream.read_buf(&mut self.buffer).await? == 0 {
                return if self.buffer.is_empty() {
                    Ok(Received::End)
                } else {
                    Err(FrameError::CutShort)
                };
            }
        }
    }

    pub(crate) fn has_frame(&self) -> bool {
        self.needed_bytes().is_ok_and(|needed_bytes| {
            needed_bytes > PREFIX_BYTES && self.buffer.len() >= needed_bytes
        })
    }

    /// Returns the bytes needed for the next frame, or for its length prefix if that is incomplete.
    fn needed_bytes(&self) -> Result<usize, FrameError> {
        let Some(prefix) = self.buffer.first_chunk::<PREFIX_BYTES>() else {
            return Ok(PREFIX_BYTES);
        };
        let length = u32::from_le_bytes(*prefix);
        match usize::try_from(length) {
            Ok(n) if (1..=self.max).contains(&n) => Ok(PREFIX_BYTES + n),
            _ => Err(FrameError::Length {
                length,
                max: self.max,
            }),
        }
    }
}

async fn pause() {
    let mut paused = false;
    std::future::poll_fn(|context| {
        if std::mem::replace(&mut paused, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

pub(crate) fn frame(fill: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut out = Vec::with_capacity(128);
    out.extend_from_slice(&[0; PREFIX_BYTES]);
    fill(&mut out);
    // Larger messages are split before they come here.
    let length = u32::try_from(out.len() - PREFIX_BYTES).expect("a frame is far below 4 GiB");
    out[..PREFIX_BYTES].copy_from_slice(&length.to_le_bytes());
    out
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    #[tokio::test]
    async fn frames_are_read_as_they_were_written_however_the_stream_is_cut() {
        let (mut near, far) = tokio::io::duplex(7);
        let sent: Vec<Vec<u8>> = (1..300_u16)
            .map(|n| n.to_le_bytes().repeat(n.into()))
            .collect();
        let frames: Vec<_> = sent
            .iter()
            .map(|body| frame(|out| out.extend_from_slice(body)))
            .collect();
        let writer = tokio::spawn(async move { near.write_all(&frames.concat()).await });
        let mut reader = FrameReader::new(far, 1_000);
        for body in sent {
            let read = reader.next().await.expect("complete").expect("a frame");
            assert_eq!(read, body);
        }
        assert!(reader.next().await.expect("a clean end").is_none());
        writer.await.expect("no panic").expect("written");
    }

    #[tokio::test]
    async fn an_invalid_length_is_rejected_before_anything_is_allocated() {
        for length in [0, 1_001, u32::MAX] {
            let mut reader = FrameReader::new(&[0xff; 64][..], 1_000);
            reader.buffer.extend_from_slice(&length.to_le_bytes());
            let error = reader.next().await.expect_err("rejected");
            assert!(matches!(error, FrameError::Length { .. }), "{error}");
            assert!(reader.buffer.capacity() <= 2 * READ_AHEAD_BYTES);
        }
    }

    #[tokio::test]
    async fn a_length_without_a_body_allocates_little() {
        let (mut near, far) = tokio::io::duplex(64);
        let mut reader = FrameReader::new(far, 16 << 20);
        near.write_all(&(16_u32 << 20).to_le_bytes())
            .await
            .expect("room");
        let waiting = tokio::time::timeout(std::time::Duration::from_millis(20), reader.next());
        assert!(waiting.await.is_err());
        assert!(reader.buffer.capacity() <= 2 * READ_AHEAD_BYTES);
        drop(near);
        assert!(matches!(reader.next().await, Err(FrameError::CutShort)));
    }
}
