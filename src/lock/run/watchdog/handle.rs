//! Starts and controls the watchdog, the child process of `lock run` that supervises the command.

use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::UnixStream as StdStream;
use std::os::unix::process::CommandExt as _;
use std::process::Stdio;
use std::time::Duration;

use evermind_client::Moment;
use nix::sys::signal::Signal;
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{Pid, dup2_stdin, dup2_stdout, getpgrp};
use tokio::net::UnixStream;

use super::messages::{self, Event, KillSchedule, Request};
use super::process::{KILL_TIMEOUT, become_subreaper};
use crate::lock::run::processes::{self, Process};

pub(in crate::lock) struct Watchdog {
    socket: UnixStream,
    received: Vec<u8>,
    pid: u32,
}

impl Watchdog {
    /// Starts the watchdog process, which runs the command `words`. The environment variables in
    /// `set` are added, and the variables in `unset` are removed.
    pub(in crate::lock) fn start(
        words: &[OsString],
        set: &[(&str, String)],
        unset: &[&str],
        blocked: Vec<i32>,
        schedule: KillSchedule,
    ) -> io::Result<Self> {
        become_subreaper();
        let (ours, theirs) = StdStream::pair()?;
        let mut command = super::this_program("watchdog");
        command.stdin(Stdio::from(OwnedFd::from(theirs)));
        for name in unset {
            command.env_remove(name);
        }
        command.envs(set.iter().map(|(name, value)| (name, value)));
        let has_own_group = !processes::is_orphaned(Pid::this());
        if has_own_group {
            command.process_group(0);
        }
        let child = command.spawn()?;
        drop(command);
        messages::send_descriptor(&ours, io::stdin())?;
        let start = Request::Start {
            words: words.iter().map(|word| word.as_bytes().to_vec()).collect(),
            group: has_own_group.then(|| getpgrp().as_raw()),
            blocked,
            schedule,
        };
        io::Write::write_all(&mut &ours, &messages::line(&start))?;
        ours.set_nonblocking(true)?;
        // A reader of the command's output waits until every writer has closed the pipe.
        let null = File::options().read(true).write(true).open("/dev/null")?;
        dup2_stdin(&null)?;
        dup2_stdout(&null)?;
        Ok(Self {
            socket: UnixStream::from_std(ours)?,
            received: Vec::new(),
            pid: child.id(),
        })
    }

    pub(in crate::lock) fn pid(&self) -> u32 {
        self.pid
    }

    /// Waits for the next message from the watchdog process. Returns `None` if it has died.
    pub(in crate::lock) async fn next(&mut self) -> Option<Event> {
        loop {
            match messages::take(&mut self.received) {
                Ok(Some(event)) => return Some(event),
                Ok(None) => {}
                Err(_) => return None,
            }
            self.socket.readable().await.ok()?;
            let mut bytes = [0; 4096];
            match self.socket.try_read(&mut bytes) {
                Ok(0) => return None,
                Ok(count) => self.received.extend_from_slice(&bytes[..count]),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(_) => return None,
            }
        }
    }

    /// Sends a request to the watchdog process. Ignores errors: `Guard::run` detects a dead child.
    pub(in crate::lock) fn request(&self, request: &Request) {
        let _ = self.socket.try_write(&messages::line(request));
    }
}

/// Sends SIGKILL to all descendants of this process. Returns the processes that survive.
pub(in crate::lock) fn kill_descendants() -> Vec<Process> {
    let until = Moment::now().plus(KILL_TIMEOUT);
    loop {
        while !matches!(
            waitpid(None, Some(WaitPidFlag::WNOHANG)),
            Ok(WaitStatus::StillAlive) | Err(_)
        ) {}
        let descendants = processes::descendants(Pid::this());
        let mut may_end = false;
        for process in &descendants {
            may_end |= process.signal(Signal::SIGKILL);
        }
        if !may_end || Moment::now() >= until {
            return (descendants.into_iter()).map(|stat| stat.process).collect();
        }
        std::thread::sleep(Duration::from_millis(5));
    }
}
