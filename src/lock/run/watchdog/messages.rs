//! The messages between `lock run` and its watchdog process: JSON lines over a socket pair.

use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

use nix::sys::signal::Signal;
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use serde::{Deserialize, Serialize};

use super::crash_report::CrashReport;
use crate::lock::run::leftovers::{Leftovers, Process};
use crate::lock::run::platform::Platform;
use crate::lock::run::schedule::KillSchedule;

/// The first message to the watchdog, sent right after the stdin file descriptor.
#[derive(Serialize, Deserialize)]
pub(in crate::lock) struct Start {
    pub(in crate::lock) words: Vec<Vec<u8>>,
    pub(in crate::lock) platform: Platform,
    /// The process group from which the command takes the terminal.
    pub(in crate::lock) terminal_from: Option<i32>,
    /// The signals to block in the command.
    pub(in crate::lock) blocked: Vec<i32>,
    pub(in crate::lock) schedule: KillSchedule,
    pub(in crate::lock) grace: Duration,
    pub(in crate::lock) linger: Duration,
    pub(in crate::lock) crash_report: Option<CrashReport>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::lock) enum Exit {
    Code(i32),
    Signal(i32),
}

impl Exit {
    pub(in crate::lock) fn signal(self) -> Option<Signal> {
        match self {
            Self::Code(_) => None,
            Self::Signal(number) => Signal::try_from(number).ok(),
        }
    }
}

/// A message from `lock run` to its watchdog, the child process that starts and kills the command.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::lock) enum Request {
    /// Change when the command is killed: later if the lease was extended, sooner if it was lost.
    Reschedule(KillSchedule),
    /// Signal the command, or the processes that it has left.
    Signal(i32),
    /// Signal the command's own process group.
    SignalGroup(i32),
    /// Resume the command if it is stopped.
    Continue,
    /// While true, `lock run` stops with the command: resume it unless the command is stopped.
    Suspended(bool),
    /// Terminate the processes that the command has left.
    StopLingering,
}

/// A message to `lock run` from its watchdog, the child process that starts and kills the command.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::lock) enum Event {
    Started(i32),
    NotStarted(String),
    /// The command was not started, because the lease was about to expire.
    Late,
    Stopped(i32),
    /// The known process groups of the job have changed to these.
    Groups(Vec<i32>),
    /// The lease was not extended in time: SIGTERM was sent to the command and its descendants.
    Terminating,
    /// The command exited, or was killed by a signal.
    Exited(Exit),
    /// These processes are still running a while after the command has exited.
    Lingering(Vec<Process>),
    /// The final event: the command has exited or cannot be killed. Lists the processes it left.
    Done(Leftovers),
}

pub(in crate::lock) fn line(message: &impl Serialize) -> Vec<u8> {
    let mut line = serde_json::to_vec(message).expect("watchdog messages always serialize to JSON");
    line.push(b'\n');
    line
}

/// Removes the first line from `buffer` and parses it as JSON. Returns `None` if it is incomplete.
pub(in crate::lock) fn take<T: for<'de> Deserialize<'de>>(
    buffer: &mut Vec<u8>,
) -> io::Result<Option<T>> {
    let Some(end) = buffer.iter().position(|byte| *byte == b'\n') else {
        return Ok(None);
    };
    let line: Vec<u8> = buffer.drain(..=end).collect();
    Ok(Some(serde_json::from_slice(&line)?))
}

/// Returns the kill times from the last `Reschedule` request in `buffer`, without consuming it.
pub(in crate::lock) fn newest_schedule(buffer: &[u8]) -> Option<KillSchedule> {
    let mut lines = buffer.split_inclusive(|byte| *byte == b'\n').rev();
    lines.find_map(|line| match serde_json::from_slice(line) {
        Ok(Request::Reschedule(schedule)) => Some(schedule),
        _ => None,
    })
}

/// Sends a file descriptor over a Unix socket (`SCM_RIGHTS`), with one byte of dummy data.
pub(in crate::lock) fn send_descriptor(socket: impl AsFd, descriptor: impl AsFd) -> io::Result<()> {
    let descriptors = [descriptor.as_fd()];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&descriptors));
    sendmsg(
        socket,
        &[IoSlice::new(b"\n")],
        &mut control,
        SendFlags::empty(),
    )?;
    Ok(())
}

pub(in crate::lock) fn receive_descriptor(socket: impl AsFd) -> io::Result<OwnedFd> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let mut byte = [0];
    recvmsg(
        socket,
        &mut [IoSliceMut::new(&mut byte)],
        &mut control,
        RecvFlags::empty(),
    )?;
    let descriptor = control
        .drain()
        .find_map(|message| match message {
            RecvAncillaryMessage::ScmRights(mut descriptors) => descriptors.next(),
            _ => None,
        })
        .ok_or_else(|| io::Error::other("the message has no file descriptor"))?;
    fcntl_setfd(&descriptor, FdFlags::CLOEXEC)?;
    Ok(descriptor)
}

#[cfg(test)]
mod tests {
    use evermind_client::Moment;

    use super::*;

    #[test]
    fn the_newest_schedule_is_found_without_taking_any_message() {
        let at = |ms| Moment::at_since_boot(Duration::from_millis(ms));
        let [first, second] = [1_000, 2_000].map(|ms| KillSchedule::new(at(ms), at(ms + 100)));
        let mut buffer = line(&Request::Reschedule(first));
        assert_eq!(newest_schedule(&buffer), Some(first));
        buffer.extend(line(&Request::Reschedule(second)));
        buffer.extend(line(&Request::Signal(15)));
        assert_eq!(newest_schedule(&buffer), Some(second));
        // The rest of this message has not arrived.
        buffer.extend(&line(&Request::Reschedule(first))[..20]);
        assert_eq!(newest_schedule(&buffer), Some(second));
        assert_eq!(newest_schedule(b""), None);
        let next = take(&mut buffer).expect("complete lines");
        assert!(matches!(next, Some(Request::Reschedule(schedule)) if schedule == first));
    }
}
