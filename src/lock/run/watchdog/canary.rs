//! `evermind lock canary`: a helper in the process group of `lock run` that records every signal. A
//! signal that reaches the helper was sent to the whole group, so the command received it too.
//! `lock run` forwards only the other signals to the command.

use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixStream as StdStream;
use std::process::{Child, ExitCode, Stdio};
use std::time::Duration;

use evermind_process::exit::Failure;
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::SfdFlags;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;

use crate::lock::run::signals;

/// Time to wait until a signal sent to a process group has reached all its processes.
const DELIVERY_TIME: Duration = Duration::from_millis(5);
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(200);

/// A handle to the helper process that detects signals sent to the whole process group. Dropping it
/// kills that process.
pub(in crate::lock) struct Canary {
    socket: UnixStream,
    child: Child,
}

impl Canary {
    pub(in crate::lock) fn start() -> io::Result<Self> {
        let (ours, theirs) = StdStream::pair()?;
        let mut command = super::this_program("canary");
        command
            .stdin(Stdio::from(OwnedFd::from(theirs)))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .current_dir("/");
        let child = command.spawn()?;
        ours.set_nonblocking(true)?;
        Ok(Self {
            socket: UnixStream::from_std(ours)?,
            child,
        })
    }

    /// Returns `true` if `signal` was sent to the whole process group since the last check for it.
    pub(in crate::lock) async fn received(&mut self, signal: Signal) -> bool {
        tokio::time::sleep(DELIVERY_TIME).await;
        let query = async {
            self.socket.write_u8(signal as u8).await?;
            self.socket.read_u8().await
        };
        matches!(
            tokio::time::timeout(RESPONSE_TIMEOUT, query).await,
            Ok(Ok(1))
        )
    }
}

impl Drop for Canary {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

pub(in crate::lock) fn run() -> Result<ExitCode, Failure> {
    super::set_name(c"evermind-canary");
    let failed = |error: io::Error| Failure::new(format!("cannot read signals: {error}"));
    let signals = signals::block(&SigSet::all(), SfdFlags::SFD_NONBLOCK).map_err(failed)?;
    let socket = io::stdin().as_fd().try_clone_to_owned().map_err(failed)?;
    let mut socket = StdStream::from(socket);
    let mut pending = 0_u64;
    let mut queried = [0];
    while socket.read_exact(&mut queried).is_ok() {
        while let Some(received) = signals::read(&signals) {
            pending |= 1 << received.signal as u32;
        }
        let bit = 1_u64.checked_shl(u32::from(queried[0])).unwrap_or(0);
        let response = u8::from(pending & bit != 0);
        pending &= !bit;
        socket.write_all(&[response]).map_err(failed)?;
    }
    Ok(ExitCode::SUCCESS)
}
