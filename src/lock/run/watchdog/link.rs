//! The watchdog's end of its socket to the guard. It never blocks while the job runs.

use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;

use super::messages::{self, Event, Request, Start};

pub(super) struct Link {
    socket: UnixStream,
    received: Vec<u8>,
    /// The bytes of events that did not fit into the socket's buffer.
    unsent: Vec<u8>,
    /// False once the guard has died.
    pub(super) is_open: bool,
}

impl Link {
    /// Waits for the guard's first message, and returns it with the command's stdin.
    pub(super) fn accept() -> io::Result<(Self, Start, OwnedFd)> {
        let mut link = Self {
            socket: io::stdin().as_fd().try_clone_to_owned()?.into(),
            received: Vec::new(),
            unsent: Vec::new(),
            is_open: true,
        };
        let stdin = messages::receive_descriptor(&link.socket)?;
        // The message may have megabytes, so only the new bytes are searched.
        let mut searched = 0;
        while !link.received[searched..].contains(&b'\n') {
            searched = link.received.len();
            if !link.read() {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        let mut start: Start = messages::take(&mut link.received)?.expect("the line is complete");
        // The guard may have extended the lease while this process started.
        link.socket.set_nonblocking(true)?;
        while link.read() {}
        start.schedule = messages::newest_schedule(&link.received).unwrap_or(start.schedule);
        Ok((link, start, stdin))
    }

    /// Returns the descriptor to poll, or `None` for a closed socket, which is always ready.
    pub(super) fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        self.is_open.then(|| self.socket.as_fd())
    }

    /// Returns the requests that have arrived.
    pub(super) fn requests(&mut self) -> Vec<Request> {
        self.flush();
        while self.read() {}
        std::iter::from_fn(|| messages::take(&mut self.received).ok()?).collect()
    }

    pub(super) fn report(&mut self, event: &Event) {
        self.unsent.extend(messages::line(event));
        self.flush();
    }

    /// Sends the last event, and waits until the socket has taken all of it.
    pub(super) fn finish(mut self, event: &Event) {
        let _ = self.socket.set_nonblocking(false);
        self.report(event);
    }

    fn flush(&mut self) {
        while !self.unsent.is_empty()
            && let Ok(count @ 1..) = self.socket.write(&self.unsent)
        {
            self.unsent.drain(..count);
        }
    }

    /// Reads once. Returns `true` if more bytes may be pending.
    fn read(&mut self) -> bool {
        let mut bytes = [0; 4096];
        match self.socket.read(&mut bytes) {
            Ok(count @ 1..) => self.received.extend_from_slice(&bytes[..count]),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return false,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Ok(0) | Err(_) => self.is_open = false,
        }
        self.is_open
    }
}
