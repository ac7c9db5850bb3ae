//! `evermind lock watchdog`: runs the command, and decides when to wait for the job, to terminate
//! it, and to kill it.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;
use std::process::ExitCode;
use std::time::Duration;

use evermind_client::Moment;
use evermind_process::exit::Failure;
use evermind_process::say;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal, kill};
use nix::unistd::{Pid, dup2_stdin, dup2_stdout, getppid, getsid};

use super::child;
use super::link::Link;
use super::messages::{Event, Request, Start};
use super::running::RunningJob;
use super::tracker::GroupTracker;
use crate::lock::run::leftovers::{Leftovers, Process};
use crate::lock::run::members::{KILL_TIMEOUT, are_unkillable};
use crate::lock::run::platform;
use crate::lock::run::process_table::{ProcessStat, READ_TIMEOUT};
use crate::lock::run::schedule::{KillSchedule, SHORT_GRACE};

/// Maximum sleep between lease checks. A system suspend pauses the poll(2) timeout, but not leases.
pub(super) const TICK: Duration = Duration::from_millis(200);
/// Poll interval while the job is ending; no event reports that a process group is empty.
const TICK_AT_THE_END: Duration = Duration::from_millis(10);
/// Maximum interval between two lists of the processes that the command has left.
const LIST_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// Time after the command's exit at which the guard learns of the processes that are left.
const REPORT_AFTER: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
enum Phase {
    /// The command runs.
    Running,
    /// The command has exited, and the processes that it left may finish.
    Lingering { since: Moment, is_reported: bool },
    /// SIGTERM was sent.
    Terminating { since: Moment },
    /// SIGKILL was sent.
    Killing { since: Moment },
}

pub(super) struct Supervisor {
    job: RunningJob,
    tracker: GroupTracker,
    schedule: KillSchedule,
    grace: Duration,
    linger: Duration,
    phase: Phase,
    /// True if the guard has died or the lock is lost. Then daemons are terminated too.
    is_lost: bool,
    next_list_at: Moment,
    leftovers: Leftovers,
}

impl Supervisor {
    pub(super) fn new(start: &Start, command: Pid, session: Pid) -> Self {
        Self {
            job: RunningJob::new(start.platform, command, session),
            tracker: GroupTracker::new(command),
            schedule: start.schedule,
            grace: start.grace,
            linger: start.linger,
            phase: Phase::Running,
            is_lost: false,
            next_list_at: Moment::now(),
            leftovers: Leftovers::default(),
        }
    }

    /// Handles requests and sends the signals that are due. Returns a value once the job has ended.
    pub(super) fn step(&mut self, link: &mut Link) -> Option<Leftovers> {
        for request in link.requests() {
            self.handle(&request);
        }
        if !link.is_open && !self.is_lost {
            self.schedule = self.schedule.cut_short(self.grace.max(SHORT_GRACE));
        }
        let is_gone = self.job.reap(link, self.timeout());
        if !self.is_lost && Moment::now() >= self.schedule.term_at() {
            self.lose();
            link.report(&Event::Terminating);
        }
        self.tracker
            .step(&mut self.job.members, self.schedule.term_at(), link);
        (is_gone || self.advance(link)).then(|| std::mem::take(&mut self.leftovers))
    }

    /// Resumes a guard that has stopped with a job that has ended.
    pub(super) fn step_after_end(&mut self, link: &mut Link) {
        let guard = getppid();
        for request in link.requests() {
            if matches!(request, Request::Suspended(_)) {
                self.handle(&request);
            }
        }
        if link.is_open && self.job.is_guard_suspended {
            let _ = kill(guard, Signal::SIGCONT);
        }
    }

    pub(super) fn time_to_next_step(&self) -> Duration {
        match self.phase {
            Phase::Running => TICK.min(self.schedule.term_at().left()),
            Phase::Killing { .. } => TICK_AT_THE_END,
            _ => TICK_AT_THE_END.min(self.schedule.kill_at().left()),
        }
    }

    /// Returns a time limit for reading the process table that cannot delay SIGKILL.
    fn timeout(&self) -> Duration {
        READ_TIMEOUT.min(self.schedule.kill_at().left() / 2)
    }

    fn handle(&mut self, request: &Request) {
        let timeout = self.timeout();
        match *request {
            // A lost lock stays lost, but the kill time may move earlier.
            Request::Reschedule(schedule) => {
                if !self.is_lost || schedule.kill_at() < self.schedule.kill_at() {
                    self.schedule = schedule;
                }
            }
            Request::Suspended(is_suspended) => self.job.is_guard_suspended = is_suspended,
            // Only SIGKILL may follow: SIGCONT would let the job work without the lock.
            _ if timeout.is_zero() => {}
            Request::Signal(signal) => {
                if let Ok(signal) = Signal::try_from(signal) {
                    self.job.signal(signal, timeout);
                }
            }
            Request::SignalGroup(signal) => {
                if let Ok(signal) = Signal::try_from(signal) {
                    self.job.signal_group(signal, timeout);
                }
            }
            Request::Continue => self.job.resume(timeout),
            Request::StopLingering => self.linger = Duration::ZERO,
        }
    }

    /// Sends SIGTERM to the processes that have not had it, unless SIGKILL is already due.
    fn lose(&mut self) {
        self.is_lost = true;
        let kill_at = self.schedule.kill_at();
        if !kill_at.left().is_zero() {
            // SIGTERM would kill the parents that lead to unlisted processes. So if `ps` is too
            // slow, only SIGKILL follows. The guard may shorten a long grace period meanwhile.
            let timeout = kill_at.left().min(SHORT_GRACE);
            let until = Moment::now().plus(timeout);
            let targets = match self.phase {
                Phase::Running | Phase::Lingering { .. } => self.job.members.list(timeout),
                _ => self.job.list(timeout).1,
            };
            if until.left() > TICK_AT_THE_END {
                self.job.terminate(&targets);
            }
        }
        self.phase = Phase::Terminating {
            since: Moment::now(),
        };
    }

    /// Returns `true` if only daemons, or processes that cannot be killed, are left.
    fn advance(&mut self, link: &mut Link) -> bool {
        let now = Moment::now();
        match self.phase {
            Phase::Running if self.job.has_command_exited => {
                self.phase = Phase::Lingering {
                    since: now,
                    is_reported: false,
                };
            }
            Phase::Lingering { since, .. } if now >= since.plus(self.linger) => {
                let left = self.list_leftovers();
                self.job.terminate(&left);
                self.leftovers.terminated = names(left);
                (self.phase, self.next_list_at) = (Phase::Terminating { since: now }, now);
            }
            Phase::Lingering {
                since,
                is_reported: false,
            } if now >= since.plus(REPORT_AFTER) => {
                link.report(&Event::Lingering(names(self.job.list(self.timeout()).0)));
                self.phase = Phase::Lingering {
                    since,
                    is_reported: true,
                };
            }
            Phase::Terminating { since } if now >= self.kill_at(since) => {
                self.leftovers.killed = names(self.kill());
                self.phase = Phase::Killing {
                    since: Moment::now(),
                };
            }
            Phase::Lingering { since, .. } | Phase::Terminating { since }
                if now >= self.next_list_at =>
            {
                let has_ended = self.are_only_daemons_left();
                let interval = (now.since(since) / 2).clamp(TICK_AT_THE_END, LIST_INTERVAL_MAX);
                self.next_list_at = Moment::now().plus(interval);
                return has_ended;
            }
            Phase::Killing { since } => {
                let left = self.kill();
                if are_unkillable(&left) || now >= since.plus(KILL_TIMEOUT) {
                    self.leftovers.set_stuck(names(left));
                    return true;
                }
                return left.is_empty() && !self.is_lost && self.are_only_daemons_left();
            }
            _ => {}
        }
        false
    }

    /// Returns the processes to terminate or kill while the lock is held. Waits longer for `ps`,
    /// because an unlisted group escapes when its parent dies.
    fn list_leftovers(&mut self) -> Vec<ProcessStat> {
        let timeout = SHORT_GRACE.min(self.schedule.term_at().left() / 2);
        self.job.list(timeout.max(self.timeout())).0
    }

    fn kill_at(&self, terminated_at: Moment) -> Moment {
        if self.is_lost {
            self.schedule.kill_at()
        } else {
            terminated_at.plus(self.grace)
        }
    }

    /// Sends SIGKILL, and returns its targets. Daemons are spared while the lock is held.
    fn kill(&mut self) -> Vec<ProcessStat> {
        if self.is_lost {
            return self.job.kill();
        }
        let left = self.list_leftovers();
        self.job.members.signal(&left, Signal::SIGKILL);
        left
    }

    /// Returns `true`, and records the daemons, if nothing else is left and they may keep running.
    fn are_only_daemons_left(&mut self) -> bool {
        let (left, daemons) = self.job.list(self.timeout());
        if self.is_lost || daemons.is_empty() || !left.is_empty() {
            return false;
        }
        // A list misses a process that is started while the list is read.
        if !self.job.list(self.timeout()).0.is_empty() {
            return false;
        }
        self.leftovers.daemons = names(daemons);
        true
    }
}

fn names(stats: Vec<ProcessStat>) -> Vec<Process> {
    stats.into_iter().map(|stat| stat.process).collect()
}

pub(super) fn run() -> Result<ExitCode, Failure> {
    platform::set_name(super::NAME);
    supervise().map_err(|error| Failure::new(format!("cannot supervise the command: {error}")))?;
    Ok(ExitCode::SUCCESS)
}

fn supervise() -> io::Result<()> {
    let sigchld = listen_for_sigchld()?;
    let null = File::options().read(true).write(true).open("/dev/null")?;
    let session = getsid(None)?;
    let (mut link, start, stdin) = Link::accept()?;
    // Either process may have been stopped since the grant.
    if !link.is_open || Moment::now() >= start.schedule.term_at() {
        link.finish(&Event::Late);
        return Ok(());
    }
    let command = match child::spawn(&start, stdin, &mut link) {
        Ok(command) => command,
        Err(error) => {
            link.finish(&Event::NotStarted(error.to_string()));
            return Ok(());
        }
    };
    // From here on no error may end this process before the job has ended.
    // A reader of the command's output waits until every writer has closed the pipe.
    let _ = dup2_stdin(&null).and(dup2_stdout(&null));
    let mut supervisor = Supervisor::new(&start, command, session);
    let leftovers = loop {
        if let Some(leftovers) = supervisor.step(&mut link) {
            break leftovers;
        }
        wait(&link, &sigchld, supervisor.time_to_next_step());
    };
    let report = start.crash_report.filter(|_| leftovers.stuck.is_empty());
    let mut unreported = None;
    if link.is_open {
        link.report(&Event::Done(leftovers));
        // The guard kills this process when it reads the event. Until then it may still stop or die.
        while link.is_open {
            wait(&link, &sigchld, TICK);
            supervisor.step_after_end(&mut link);
        }
    } else {
        unreported = Some(leftovers);
    }
    // The release comes first, because writing to stderr may block.
    if let Some(Err(error)) = report.map(|report| report.send(start.platform)) {
        say!("warning: the failure is not recorded until --min-hold has passed: {error}");
    }
    if let Some(leftovers) = unreported {
        say!("warning: terminated the command, because the process that held its lock has died");
        leftovers.warn();
    }
    Ok(())
}

/// Blocks all signals but SIGCHLD, and returns a socket that this signal makes readable.
fn listen_for_sigchld() -> io::Result<UnixStream> {
    let (reader, writer) = UnixStream::pair()?;
    reader.set_nonblocking(true)?;
    signal_hook::low_level::pipe::register(Signal::SIGCHLD as i32, writer)?;
    let mut blocked = SigSet::all();
    blocked.remove(Signal::SIGCHLD);
    blocked.thread_set_mask()?;
    Ok(reader)
}

/// Waits for a request, a change of a child, or the timeout.
fn wait(link: &Link, mut sigchld: &UnixStream, timeout: Duration) {
    let descriptors = link.descriptor().into_iter().chain([sigchld.as_fd()]);
    let mut ready: Vec<_> = descriptors
        .map(|fd| PollFd::new(fd, PollFlags::POLLIN))
        .collect();
    // poll(2) counts whole milliseconds.
    let timeout = PollTimeout::try_from(timeout + Duration::from_millis(1));
    let _ = poll(&mut ready, timeout.unwrap_or(PollTimeout::ZERO));
    let _ = sigchld.read(&mut [0; 256]);
}
