//! A child process of the guard, with a socket as its stdin.

use std::io::{self, Read as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::Command;

use nix::sys::signal::{Signal, kill};
use nix::sys::wait::waitpid;
use nix::unistd::Pid;
use rustix::process::WaitStatus;
use tokio::io::AsyncReadExt as _;

/// Dropping it kills the process.
pub(super) struct Helper {
    socket: UnixStream,
    /// The same socket, for waiting. Tokio skips reads and writes until it has seen it ready.
    registered: tokio::net::UnixStream,
    /// `None` once the process has been reaped.
    pid: Option<Pid>,
}

impl Helper {
    pub(super) fn start(mut command: Command) -> io::Result<Self> {
        let (ours, theirs) = UnixStream::pair()?;
        ours.set_nonblocking(true)?;
        let registered = tokio::net::UnixStream::from_std(ours.try_clone()?)?;
        let child = command.stdin(OwnedFd::from(theirs)).spawn()?;
        let pid = Some(Pid::from_raw(child.id().cast_signed()));
        Ok(Self {
            socket: ours,
            registered,
            pid,
        })
    }

    pub(super) fn socket(&self) -> &UnixStream {
        &self.socket
    }

    /// Reads at least one byte. Returns `None` if the process has died. Cancel safe.
    pub(super) async fn read(&mut self, bytes: &mut [u8]) -> Option<usize> {
        let outcome = match self.socket().read(bytes) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                self.registered.read(bytes).await
            }
            outcome => outcome,
        };
        outcome.ok().filter(|count| *count > 0)
    }

    /// Handles a change of any child. Resumes the process if SIGSTOP has stopped it.
    pub(super) fn on_change(&mut self, pid: Pid, status: WaitStatus) {
        if self.pid != Some(pid) || status.continued() {
            return;
        }
        if status.stopped() {
            let _ = kill(pid, Signal::SIGCONT);
        } else {
            self.pid = None;
        }
    }

    /// Kills the process without waiting for it. The caller reaps it.
    pub(super) fn kill(&mut self) -> Option<Pid> {
        let pid = self.pid.take()?;
        kill(pid, Signal::SIGKILL).ok().map(|()| pid)
    }
}

impl Drop for Helper {
    fn drop(&mut self) {
        if let Some(pid) = self.kill() {
            let _ = waitpid(pid, None);
        }
    }
}
