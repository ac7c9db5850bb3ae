//! Passes the deadlines of a lease, and signals, to the watchdog while the job is running.

use std::ffi::OsString;
use std::io::{self, IsTerminal as _};
use std::os::unix::ffi::OsStrExt as _;
use std::time::Duration;

use evermind_client::Moment;
use evermind_process::exit::{self, Failure};
use evermind_process::say;
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use tokio::time::{Instant, timeout_at};

use super::held::{Acquired, Held};
use super::job_control::JobControl;
use super::leftovers;
use super::options::JobOptions;
use super::outcome::RunOutcome;
use super::platform::Platform;
use super::schedule::{KillSchedule, SHORT_GRACE, Timing};
use super::watchdog::{Canary, Event, Received, Request, Start, Watchdog};
use crate::cli::signals::{self, Signals};

/// Maximum sleep between lease checks. Timers stop while the machine is suspended; leases do not.
const TICK: Duration = Duration::from_millis(200);
/// Time after which this process takes over from the watchdog, from when SIGKILL was due.
const WATCHDOG_TIMEOUT: Duration = Duration::from_secs(3);
/// Time for the thread that reads signals to pass one on.
const LATE_SIGNAL_TIMEOUT: Duration = Duration::from_millis(100);
/// A longer time between two lease checks means that this process did not run.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const NOT_SENT: &str = "the process did not run in time to send a renewal";
const STOPPED: &str = "this process was stopped, or the machine slept, for too long";

pub(super) struct Guard<'a> {
    held: &'a Held,
    timing: Timing,
    /// The schedule that the watchdog enforces.
    schedule: KillSchedule,
    signals: &'a mut Signals,
    watchdog: Watchdog,
    canary: Canary,
    control: JobControl,
    has_started: bool,
    /// The known process groups of a job that has its own.
    groups: Vec<Pid>,
    /// True once a signal has asked the job to end.
    was_interrupted: bool,
    checked_at: Moment,
    /// True if this process came out of a pause after SIGTERM was due.
    was_paused: bool,
    outcome: RunOutcome,
}

impl<'a> Guard<'a> {
    /// Starts `command` under a watchdog, without the environment variables in `unset`.
    pub(super) fn start(
        command: &[OsString],
        unset: &[&str],
        options: &JobOptions,
        begun: &'a Acquired,
        signals: &'a mut Signals,
    ) -> io::Result<Self> {
        let platform = Platform::select(options.posix_only);
        let timing = Timing::new(begun.length, options.grace);
        begun.held.reserve_stop_time(timing.stop_time());
        let schedule = timing.before(begun.held.deadline());
        let control = JobControl::new(platform, signals);
        let start = Start {
            words: command
                .iter()
                .map(|word| word.as_bytes().to_vec())
                .collect(),
            platform,
            terminal_from: control.foreground_group().map(Pid::as_raw),
            blocked: signals.blocked_before(),
            schedule,
            grace: timing.grace,
            linger: options.linger,
            crash_report: begun.crash_report.clone(),
        };
        let canary = Canary::start(platform)?;
        Ok(Self {
            held: &begun.held,
            timing,
            schedule,
            signals,
            watchdog: Watchdog::start(&start, &begun.set, unset)?,
            canary,
            control,
            has_started: false,
            groups: Vec::new(),
            was_interrupted: false,
            checked_at: Moment::now(),
            was_paused: false,
            outcome: RunOutcome::default(),
        })
    }

    /// Follows the lease until the command and its descendants have exited.
    pub(super) async fn run(mut self) -> Result<RunOutcome, Failure> {
        let held = self.held;
        let why = loop {
            let known = held.deadline();
            self.note_pause();
            self.follow(known);
            // After a pause, timers fire before the watchdog's events are read, so it gets one tick.
            let is_overdue = Moment::now() >= self.schedule.kill_at().plus(WATCHDOG_TIMEOUT);
            self.watchdog.reap_children(&mut self.canary);
            tokio::select! {
                // Events come first: the job may have finished while this process was stopped.
                biased;
                event = self.watchdog.next() => match event {
                    Some(Event::Done(leftovers)) => {
                        self.read_late_signals().await;
                        self.outcome.leftovers = leftovers;
                        self.outcome.held_until = Some(self.schedule.kill_at());
                        return Ok(self.outcome);
                    }
                    Some(event) => self.on_event(event)?,
                    None => break "the watchdog process has died".to_owned(),
                },
                received = self.canary.next() => self.on_signal(received),
                signal = self.signals.next() => self.on_arrival(signal),
                () = held.moved(known) => {}
                () = tokio::time::sleep(TICK) => {
                    if is_overdue {
                        break self.why_not_renewed();
                    }
                }
            }
        };
        drop(self.canary);
        self.outcome.leftovers.stuck = self.watchdog.kill_with_job(&self.groups);
        self.outcome.lost.get_or_insert(why);
        Ok(self.outcome)
    }

    /// Fails if the command was not started.
    fn on_event(&mut self, event: Event) -> Result<(), Failure> {
        let noun = self.held.noun();
        match event {
            Event::NotStarted(why) => {
                return Err(Failure::new(format!("cannot start the command: {why}"))
                    .code(exit::NOT_STARTED)
                    .hint("check the limit on the number of processes (ulimit -u)"));
            }
            Event::Late => {
                let message = format!(
                    "the {noun} was lost before the command started, or has less time left than --grace"
                );
                return Err(Failure::new(message).code(exit::UNAVAILABLE).hint(
                    "try again later; a --grant at the end of its --max-hold needs a new acquire",
                ));
            }
            Event::Started(pid) => {
                self.has_started = true;
                self.groups = vec![Pid::from_raw(pid)];
                self.control.on_start(Pid::from_raw(pid));
            }
            Event::Groups(groups) => self.groups = groups.into_iter().map(Pid::from_raw).collect(),
            Event::Stopped(signal) => {
                if let Ok(signal) = Signal::try_from(signal) {
                    self.control.on_stop(signal, &self.watchdog);
                }
            }
            Event::Terminating => {
                let why = self.why_not_renewed();
                self.lose(why);
            }
            Event::Exited(exit) => {
                self.outcome.exit = Some(exit);
                self.outcome.has_caller_missed_key = self.control.on_exit(exit.signal());
            }
            Event::Lingering(left) => {
                // Cron would mail this message, although nothing is wrong.
                if io::stderr().is_terminal() {
                    let left = leftovers::list(&left);
                    say!("evermind: keeping the {noun} for {left}; Ctrl-C terminates them");
                }
                self.control.on_lingering();
            }
            Event::Done(_) => {}
        }
        Ok(())
    }

    /// Handles a signal before the canary has answered. By then the job may have died of it.
    fn on_arrival(&mut self, signal: Signal) {
        self.control.on_arrival(signal);
        // A service may survive SIGHUP or SIGQUIT, and fail much later.
        self.outcome.was_asked_to_end |= matches!(signal, Signal::SIGTERM | Signal::SIGINT);
        if signal != Signal::SIGCHLD {
            self.canary.ask(signal, !self.has_started);
        }
        if self.control.is_lingering && signals::interrupts(signal) {
            self.outcome.interrupt(signal);
        }
    }

    fn on_signal(&mut self, received: Received) {
        self.control.on_signal(received, &self.watchdog);
        let signal = received.signal;
        if !signals::interrupts(signal) {
            return;
        }
        // A command that has exited may have handled an earlier signal, or a signal to the group.
        if !self.was_interrupted && !received.is_for_group {
            self.outcome.interrupt(signal);
        }
        self.was_interrupted = true;
        // The background processes of a script ignore SIGINT.
        if self.control.is_lingering && signal == Signal::SIGINT && io::stderr().is_terminal() {
            self.watchdog.request(&Request::StopLingering);
        }
    }

    /// Waits for a signal to the group that has ended the background processes, but is still unread.
    async fn read_late_signals(&mut self) {
        let until = Instant::now() + LATE_SIGNAL_TIMEOUT;
        while self.control.is_lingering
            && let Ok(signal) = timeout_at(until, self.signals.next()).await
        {
            self.on_arrival(signal);
        }
    }

    /// Gives the watchdog the lease's current deadline, or makes it terminate the job now.
    fn follow(&mut self, deadline: Moment) {
        if let Some(why) = self.held.reported_loss() {
            // Another client may hold the lock, so even a grace period that has begun is shortened.
            let schedule = self.schedule.cut_short(self.timing.grace.min(SHORT_GRACE));
            if self.outcome.lost.is_none() || schedule.kill_at() < self.schedule.kill_at() {
                // Terminate the job before the warning, which may block or fail.
                self.reschedule(schedule);
                self.lose(why);
            }
        } else if self.outcome.lost.is_none() && self.timing.before(deadline) != self.schedule {
            self.was_paused = false;
            self.reschedule(self.timing.before(deadline));
        }
    }

    fn note_pause(&mut self) {
        let now = Moment::now();
        self.was_paused |= now >= self.schedule.term_at() && now.since(self.checked_at) > PAUSE_MIN;
        self.checked_at = now;
    }

    fn why_not_renewed(&mut self) -> String {
        self.note_pause();
        match (self.held.renewal_error(), self.was_paused) {
            (None, false) => NOT_SENT.to_owned(),
            (None, true) => STOPPED.to_owned(),
            (Some(error), false) => error,
            (Some(error), true) => format!("{error}, and {STOPPED}"),
        }
    }

    fn reschedule(&mut self, schedule: KillSchedule) {
        self.schedule = schedule;
        self.watchdog.request(&Request::Reschedule(schedule));
    }

    fn lose(&mut self, why: String) {
        if self.outcome.lost.is_none() {
            let noun = self.held.noun();
            say!("warning: cannot extend the {noun}, terminating the command: {why}");
            self.outcome.lost = Some(why);
        }
    }
}
