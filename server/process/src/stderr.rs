//! Logs and messages on stderr. A write never panics and never blocks for long.

use std::io::{self, Write};
use std::os::fd::AsFd as _;
use std::sync::atomic::{AtomicBool, Ordering};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use crate::escape;

/// Maximum bytes per write. A writable pipe accepts this many (`PIPE_BUF`) without blocking.
const CHUNK_BYTES_MAX: usize = 4096;

/// Maximum wait for a full pipe. After a timeout, writes are dropped until the pipe has room.
const FULL_PIPE_TIMEOUT_MS: u16 = 100;

static IS_STUCK: AtomicBool = AtomicBool::new(false);

/// The stderr of this process. Every write succeeds: if the reader has exited or has stopped
/// reading, or the disk is full, the bytes are dropped.
#[derive(Debug, Clone, Copy, Default)]
pub struct Stderr;

impl Write for Stderr {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut stderr = io::stderr().lock();
        for chunk in bytes.chunks(CHUNK_BYTES_MAX) {
            if !is_writable(&stderr) || stderr.write_all(chunk).is_err() {
                break;
            }
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn is_writable(stderr: &io::StderrLock<'_>) -> bool {
    let timeout = if IS_STUCK.load(Ordering::Relaxed) {
        PollTimeout::ZERO
    } else {
        PollTimeout::from(FULL_PIPE_TIMEOUT_MS)
    };
    let mut poll_fds = [PollFd::new(stderr.as_fd(), PollFlags::POLLOUT)];
    let is_full = matches!(poll(&mut poll_fds, timeout), Ok(0));
    IS_STUCK.store(is_full, Ordering::Relaxed);
    !is_full
}

/// Writes a message, escaped for a terminal. Continuation lines are indented, so that text from a
/// server cannot pose as a separate message.
pub fn message(text: &str) {
    let text = escape::lines(text).replace('\n', "\n  ") + "\n";
    let _ = Stderr.write_all(text.as_bytes());
}

/// Writes a [`message`] to stderr like `eprintln!`, but does not panic on a write error.
#[macro_export]
macro_rules! say {
    ($($message:tt)*) => {
        $crate::stderr::message(&format!($($message)*))
    };
}
