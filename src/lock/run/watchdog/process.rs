//! `evermind lock watchdog`: runs the command, and terminates it if the lease is not extended.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::process::{ExitCode, Stdio};
use std::time::Duration;

use evermind_client::Moment;
use evermind_process::exit::Failure;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{Pid, dup2_stderr, dup2_stdin, dup2_stdout, getppid, getsid};

use super::messages::{self, Event, KillSchedule, Request};
use crate::lock::run::leftovers::Leftovers;
use crate::lock::run::processes::{self, ProcessStat};
use crate::lock::run::signals;

/// The time between SIGTERM and SIGKILL for processes that the command left running.
const LEFTOVER_GRACE: Duration = Duration::from_secs(2);
/// Time for the command to exit after `lock run` has died. SIGKILL comes sooner if the lease is
/// about to expire.
const ORPHAN_GRACE: Duration = Duration::from_secs(5);
/// Maximum time to wait for processes to exit after SIGKILL.
pub(super) const KILL_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum sleep between lease checks. A system suspend pauses the poll(2) timeout, but not leases.
const TICK: Duration = Duration::from_millis(200);
/// Poll interval while the command's descendants are exiting; no event reports that all are gone.
const TICK_AT_THE_END: Duration = Duration::from_millis(10);

pub(in crate::lock) fn run() -> Result<ExitCode, Failure> {
    super::set_name(c"evermind-watch");
    become_subreaper();
    let failed = |error: io::Error| Failure::new(format!("cannot supervise the command: {error}"));
    let signals = signals::block(&SigSet::all(), SfdFlags::SFD_NONBLOCK).map_err(failed)?;
    let socket = io::stdin().as_fd().try_clone_to_owned().map_err(failed)?;
    if let Some(mut supervisor) = Supervisor::start(UnixStream::from(socket)).map_err(failed)? {
        supervisor.run(&signals).map_err(failed)?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Makes orphaned descendants the children of this process.
pub(super) fn become_subreaper() {
    let _ = nix::sys::prctl::set_child_subreaper(true);
}

struct Supervisor {
    socket: UnixStream,
    /// The stderr of the parent `lock run` process, for warnings after it has died.
    stderr: OwnedFd,
    received: Vec<u8>,
    command: Pid,
    /// The command's Unix session id. A descendant in another session counts as a daemon.
    session: Pid,
    schedule: KillSchedule,
    has_exited: bool,
    /// True if `lock run` has died or the lock is lost. In either case, all of the command's
    /// descendants are terminated, including daemons.
    is_lost: bool,
    kill_leftovers_at: Option<Moment>,
    /// The time at which the watchdog gives up waiting for processes to exit after SIGKILL.
    give_up_at: Option<Moment>,
    leftovers: Leftovers,
}

impl Supervisor {
    /// Receives stdin and the first request from `lock run`, and starts the command. Returns `None`
    /// if `lock run` has died, or after reporting why the command was not started.
    fn start(mut socket: UnixStream) -> io::Result<Option<Self>> {
        let stdin = messages::receive_descriptor(&socket)?;
        let mut received = Vec::new();
        let request = loop {
            if let Some(request) = messages::take(&mut received)? {
                break request;
            }
            let mut bytes = [0; 4096];
            match socket.read(&mut bytes)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                count => received.extend_from_slice(&bytes[..count]),
            }
        };
        let Request::Start {
            words,
            group,
            blocked,
            schedule,
        } = request
        else {
            return Err(io::Error::other("the first request is not `Start`"));
        };
        // The guard may have extended the lease while this process started.
        socket.set_nonblocking(true)?;
        if !receive(&socket, &mut received) {
            return Ok(None);
        }
        let schedule = messages::newest_schedule(&received).unwrap_or(schedule);
        // Either process may have been stopped since then.
        let started = if Moment::now() >= schedule.term_at() {
            Err(Event::Late)
        } else {
            spawn(words, group, &blocked, stdin).map_err(|e| Event::NotStarted(e.to_string()))
        };
        let command = match started {
            Ok(command) => command,
            Err(event) => {
                socket.write_all(&messages::line(&event))?;
                return Ok(None);
            }
        };
        let pid = command.as_raw();
        socket.write_all(&messages::line(&Event::Started(pid)))?;
        // Close this process's copies of the command's pipes: a reader waits until every writer has
        // closed its end. The guard's stderr may stay open, because the guard outlives this
        // process.
        let stderr = io::stderr().as_fd().try_clone_to_owned()?;
        let null = File::options().read(true).write(true).open("/dev/null")?;
        dup2_stdin(&null)?;
        dup2_stdout(&null)?;
        dup2_stderr(&null)?;
        Ok(Some(Self {
            socket,
            stderr,
            received,
            command,
            session: getsid(None)?,
            schedule,
            has_exited: false,
            is_lost: false,
            kill_leftovers_at: None,
            give_up_at: None,
            leftovers: Leftovers::default(),
        }))
    }

    /// Supervises the command until it exits, then terminates the processes that it left running.
    fn run(&mut self, signals: &SignalFd) -> io::Result<()> {
        let mut has_guard = true;
        loop {
            if has_guard && !self.handle_requests() {
                has_guard = false;
                let now = Moment::now();
                let kill_at = self.schedule.kill_at().min(now.plus(ORPHAN_GRACE));
                self.schedule = KillSchedule::new(now, kill_at);
            }
            self.reap();
            if self.advance(Moment::now()) {
                let leftovers = std::mem::take(&mut self.leftovers);
                if !has_guard {
                    self.warn_for_guard(&leftovers);
                }
                self.report(&Event::Done(leftovers));
                return Ok(());
            }
            let timeout = self.time_to_next_step(Moment::now());
            let mut ready = [
                PollFd::new(signals.as_fd(), PollFlags::POLLIN),
                PollFd::new(self.socket.as_fd(), PollFlags::POLLIN),
            ];
            // A closed socket would always be ready.
            let count = if has_guard { 2 } else { 1 };
            let timeout = PollTimeout::try_from(timeout).unwrap_or(PollTimeout::ZERO);
            match poll(&mut ready[..count], timeout) {
                Ok(_) | Err(nix::errno::Errno::EINTR) => {}
                Err(error) => return Err(error.into()),
            }
            while signals::read(signals).is_some() {}
        }
    }

    fn time_to_next_step(&self, now: Moment) -> Duration {
        if self.has_exited || self.give_up_at.is_some() {
            return TICK_AT_THE_END;
        }
        let next = if self.is_lost {
            self.schedule.kill_at()
        } else {
            self.schedule.term_at()
        };
        // poll(2) counts whole milliseconds.
        TICK.min(next.since(now) + Duration::from_millis(1))
    }

    /// Sends the signals that are due. Returns `true` when the watchdog can exit.
    fn advance(&mut self, now: Moment) -> bool {
        // 1. The lease was not extended in time: terminate every descendant.
        if !self.is_lost && now >= self.schedule.term_at() {
            self.is_lost = true;
            self.terminate(&self.targets());
            self.report(&Event::Terminating);
        }
        if self.give_up_at.is_none() && self.must_kill(now) {
            self.give_up_at = Some(now.plus(KILL_TIMEOUT));
        }
        if !self.has_exited && self.give_up_at.is_none() {
            return false;
        }
        // 2. The command has exited: terminate what it left running in its session.
        let targets = self.targets();
        if self.has_exited && !self.is_lost && self.kill_leftovers_at.is_none() {
            self.kill_leftovers_at = Some(now.plus(LEFTOVER_GRACE));
            self.leftovers.terminated = targets.iter().map(|stat| stat.process.clone()).collect();
            self.terminate(&targets);
        }
        // 3. The grace period has expired: send SIGKILL until every process is gone, cannot be
        //    signalled, or `KILL_TIMEOUT` passes.
        let Some(give_up_at) = self.give_up_at else {
            return targets.is_empty() && self.finish(Vec::new());
        };
        let mut may_end = false;
        for target in &targets {
            may_end |= target.signal(Signal::SIGKILL);
        }
        if targets.is_empty() && !self.has_exited {
            let _ = kill(self.command, Signal::SIGKILL);
        }
        let is_over = (targets.is_empty() && self.has_exited) || now >= give_up_at;
        let is_stuck = !targets.is_empty() && !may_end;
        (is_over || is_stuck) && self.finish(targets)
    }

    fn must_kill(&self, now: Moment) -> bool {
        (self.is_lost && now >= self.schedule.kill_at())
            || self.kill_leftovers_at.is_some_and(|at| now >= at)
    }

    /// Records the processes that are still running: those in `stuck` as unkillable, and all others
    /// as daemons. Always returns `true`, which means that the watchdog can exit.
    fn finish(&mut self, stuck: Vec<ProcessStat>) -> bool {
        self.leftovers.stuck = stuck.into_iter().map(|stat| stat.process).collect();
        let stuck = &self.leftovers.stuck;
        self.leftovers
            .terminated
            .retain(|process| !stuck.contains(process));
        let running = processes::descendants(Pid::this()).into_iter();
        self.leftovers.daemons = running
            .map(|stat| stat.process)
            .filter(|process| !self.leftovers.stuck.contains(process))
            .collect();
        true
    }

    /// Returns the descendants to terminate. Daemons are included only if the lock is lost.
    fn targets(&self) -> Vec<ProcessStat> {
        let descendants = processes::descendants(Pid::this()).into_iter();
        descendants
            .filter(|stat| self.is_lost || stat.session == self.session.as_raw())
            .collect()
    }

    /// Sends SIGTERM, and SIGCONT so that stopped processes receive it.
    fn terminate(&self, targets: &[ProcessStat]) {
        if targets.is_empty() && !self.has_exited {
            // /proc is not mounted.
            let _ = kill(self.command, Signal::SIGTERM);
            let _ = kill(self.command, Signal::SIGCONT);
        }
        for target in targets {
            target.signal(Signal::SIGTERM);
            target.signal(Signal::SIGCONT);
        }
    }

    /// Reaps all exited children, and notifies `lock run` if the command has exited or stopped.
    fn reap(&mut self) {
        let flags = WaitPidFlag::WNOHANG | WaitPidFlag::WUNTRACED | WaitPidFlag::WCONTINUED;
        while let Ok(status) = waitpid(None, Some(flags)) {
            if status == WaitStatus::StillAlive {
                return;
            }
            if status.pid() != Some(self.command) {
                continue;
            }
            let (code, signal) = match status {
                WaitStatus::Exited(_, code) => (Some(code), None),
                WaitStatus::Signaled(_, signal, _) => (None, Some(signal as i32)),
                WaitStatus::Stopped(_, signal) => {
                    self.report(&Event::Stopped(signal as i32));
                    continue;
                }
                WaitStatus::Continued(_) => {
                    continue_guard();
                    continue;
                }
                _ => continue,
            };
            self.has_exited = true;
            self.report(&Event::Exited { code, signal });
        }
    }

    /// Handles the requests from the parent `lock run` process. Returns false if it has died.
    fn handle_requests(&mut self) -> bool {
        if !receive(&self.socket, &mut self.received) {
            return false;
        }
        while let Ok(Some(request)) = messages::take(&mut self.received) {
            match request {
                // A lost lock stays lost, but the kill time may move earlier.
                Request::Reschedule(schedule)
                    if !self.is_lost || schedule.kill_at() < self.schedule.kill_at() =>
                {
                    self.schedule = schedule;
                }
                Request::Signal(signal) if !self.has_exited => {
                    if let Ok(signal) = Signal::try_from(signal) {
                        let _ = kill(self.command, signal);
                    }
                }
                Request::Continue
                    if !self.has_exited && Moment::now() < self.schedule.term_at() =>
                {
                    if is_stopped(self.command) {
                        let _ = kill(self.command, Signal::SIGCONT);
                    }
                }
                Request::Start { .. }
                | Request::Reschedule(_)
                | Request::Signal(_)
                | Request::Continue => {}
            }
        }
        true
    }

    /// Prints the warnings about leftover processes that `lock run` would print if it had not died.
    fn warn_for_guard(&self, leftovers: &Leftovers) {
        if dup2_stderr(&self.stderr).is_ok() {
            leftovers.warn();
        }
    }

    /// Sends an event to `lock run`. It is dropped if that process has died or the socket is full.
    fn report(&self, event: &Event) {
        let _ = (&self.socket).write_all(&messages::line(event));
    }
}

/// Reads all pending bytes from the parent `lock run` process. Returns false if it has died.
fn receive(mut socket: &UnixStream, received: &mut Vec<u8>) -> bool {
    let mut bytes = [0; 4096];
    loop {
        match socket.read(&mut bytes) {
            Ok(0) => return false,
            Ok(count) => received.extend_from_slice(&bytes[..count]),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return true,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(_) => return false,
        }
    }
}

/// Resumes the parent `lock run` process with SIGCONT when the command is resumed. While `lock run`
/// is stopped, it cannot extend the lock.
fn continue_guard() {
    let guard = getppid();
    if is_stopped(guard) {
        let _ = kill(guard, Signal::SIGCONT);
    }
}

pub(in crate::lock) fn is_stopped(pid: Pid) -> bool {
    ProcessStat::of(pid.as_raw()).is_some_and(|stat| stat.state == 'T')
}

fn spawn(
    words: Vec<Vec<u8>>,
    group: Option<i32>,
    blocked: &[i32],
    stdin: OwnedFd,
) -> io::Result<Pid> {
    let blocked: Vec<String> = blocked.iter().map(ToString::to_string).collect();
    let mut command = super::this_program("exec");
    command
        .args(["--parent", &Pid::this().to_string()])
        .args(["--blocked", &blocked.join(","), "--"])
        .args(words.into_iter().map(OsString::from_vec))
        .stdin(Stdio::from(stdin));
    if let Some(group) = group {
        command.process_group(group);
    }
    Ok(Pid::from_raw(command.spawn()?.id().cast_signed()))
}
