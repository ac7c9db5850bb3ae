//! Passes the deadlines of a lease, and signals, to the watchdog while the command is running.

use std::time::Duration;

use evermind_client::Moment;
use evermind_process::exit::{self, Failure};
use evermind_process::say;
use nix::sys::signal::Signal;
use nix::unistd::Pid;

use super::held::Held;
use super::leftovers::Leftovers;
use super::schedule;
use super::signals::{self, Received, Signals};
use super::watchdog::{
    Canary, Event, KillSchedule, Request, Watchdog, is_stopped, kill_descendants,
};

/// Maximum sleep between lease checks. Timers stop while the machine is suspended; leases do not.
const TICK: Duration = Duration::from_millis(200);
/// Time to wait for the watchdog (the child process that kills the command) before assuming that it
/// is hung, counted from when it should have sent SIGKILL. This exceeds the 2 s for which the
/// watchdog itself waits for killed processes to exit.
const WATCHDOG_TIMEOUT: Duration = Duration::from_secs(3);
const NO_RESPONSE: &str = "no response in time";
const STOPPED: &str = "the process was stopped, or got no response, for too long";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Exit {
    Code(i32),
    Signal(Signal),
}

/// The result of `lock run`, after the command and its descendants have exited.
#[derive(Debug, Default)]
pub(super) struct RunOutcome {
    /// The command's exit status, or `None` if the command could not be terminated.
    pub(super) exit: Option<Exit>,
    /// The time until which the lock is certainly held. Set only if the command finished normally.
    pub(super) held_until: Option<Moment>,
    /// The reason why the lock was lost while the command ran, or `None` if it was not lost.
    pub(super) lost: Option<String>,
    pub(super) leftovers: Leftovers,
}

pub(super) struct Guard<'a> {
    held: &'a Held,
    /// The deadline that the watchdog enforces.
    deadline: Moment,
    /// The full length of the lease.
    length: Duration,
    signals: &'a mut Signals,
    watchdog: Watchdog,
    /// A helper process that detects signals sent to the whole process group. Such signals reach
    /// the command directly, so they must not be forwarded.
    canary: Option<Canary>,
    command: Option<Pid>,
    /// True if this process has a controlling terminal. It then suspends itself whenever the
    /// command is suspended, so that the shell's job control works.
    at_terminal: bool,
    /// True if this process was suspended since the last renewal.
    was_stopped: bool,
    outcome: RunOutcome,
}

impl<'a> Guard<'a> {
    pub(super) fn new(
        held: &'a Held,
        deadline: Moment,
        length: Duration,
        signals: &'a mut Signals,
        watchdog: Watchdog,
    ) -> Self {
        let at_terminal = std::fs::File::open("/dev/tty").is_ok() && Pid::this().as_raw() != 1;
        Self {
            held,
            deadline,
            length,
            signals,
            watchdog,
            canary: Canary::start().ok(),
            command: None,
            at_terminal,
            was_stopped: false,
            outcome: RunOutcome::default(),
        }
    }

    /// Follows the lease until the command and its descendants have exited.
    pub(super) async fn run(mut self) -> Result<RunOutcome, Failure> {
        let lease = self.held.lease();
        loop {
            let known = lease.deadline();
            self.follow(known);
            if Moment::now() >= self.schedule().kill_at().plus(WATCHDOG_TIMEOUT) {
                return Ok(self.finish_without_watchdog());
            }
            tokio::select! {
                event = self.watchdog.next() => match event {
                    Some(Event::Done(leftovers)) => {
                        self.outcome.leftovers = leftovers;
                        self.outcome.held_until = Some(self.schedule().kill_at());
                        return Ok(self.outcome);
                    }
                    Some(Event::NotStarted(why)) => {
                        return Err(Failure::new(format!("cannot start the command: {why}"))
                            .code(exit::NOT_STARTED)
                            .hint("check the limit on the number of processes (ulimit -u)"));
                    }
                    Some(Event::Late) => {
                        let noun = self.held.noun();
                        return Err(Failure::new(format!("the {noun} was lost before the command started"))
                            .code(exit::NOT_ACQUIRED)
                            .hint("try again later"));
                    }
                    Some(event) => self.on_event(&event),
                    None => return Ok(self.finish_without_watchdog()),
                },
                received = self.signals.next() => self.forward(received).await,
                () = lease.moved(known) => {}
                () = tokio::time::sleep(TICK) => {}
            }
        }
    }

    fn schedule(&self) -> KillSchedule {
        schedule::before(self.deadline, self.length)
    }

    fn on_event(&mut self, event: &Event) {
        match *event {
            Event::Started(pid) => self.command = Some(Pid::from_raw(pid)),
            Event::Stopped(signal) => self.stop_with_command(signal),
            Event::Terminating if self.outcome.lost.is_none() => {
                let why = match self.held.renewal_error() {
                    _ if self.was_stopped => STOPPED.to_owned(),
                    error => error.unwrap_or_else(|| NO_RESPONSE.to_owned()),
                };
                self.lose(why);
            }
            Event::Exited { code, signal } => {
                let signal = signal.and_then(|signal| Signal::try_from(signal).ok());
                self.outcome.exit = signal.map(Exit::Signal).or(code.map(Exit::Code));
            }
            Event::Terminating | Event::NotStarted(_) | Event::Late | Event::Done(_) => {}
        }
    }

    /// Gives the watchdog the lease's current deadline, or makes it terminate the command now.
    fn follow(&mut self, deadline: Moment) {
        if self.outcome.lost.is_some() {
            return;
        }
        if let Some(why) = self.held.reported_loss() {
            let now = Moment::now();
            let grace = schedule::term_grace(self.length);
            let kill_at = self.schedule().kill_at().min(now.plus(grace));
            // Terminate the command before the warning, which may block or fail.
            let schedule = KillSchedule::new(now, kill_at);
            self.watchdog.request(&Request::Reschedule(schedule));
            self.lose(why);
        } else if deadline != self.deadline {
            (self.deadline, self.was_stopped) = (deadline, false);
            self.watchdog.request(&Request::Reschedule(self.schedule()));
        }
    }

    fn lose(&mut self, why: String) {
        let noun = self.held.noun();
        say!("warning: cannot extend the {noun}, terminating the command: {why}");
        self.outcome.lost = Some(why);
    }

    /// Forwards a signal that was sent only to this process. Signals from the kernel or to the
    /// whole process group have already reached the command.
    async fn forward(&mut self, received: Received) {
        let signal = received.signal;
        if signal == Signal::SIGCHLD
            || !received.from_process
            || received.sender == self.watchdog.pid()
        {
            return;
        }
        if let Some(canary) = &mut self.canary
            && canary.received(signal).await
        {
            return;
        }
        self.watchdog.request(&Request::Signal(signal as i32));
        // A stopped process handles a signal only after SIGCONT. At a terminal the shell sends it.
        if !self.at_terminal && !received.stops() && !received.is_ignored_by_default() {
            self.watchdog.request(&Request::Continue);
        }
    }

    /// Suspends `lock run` after its command was suspended (Ctrl-Z), so that the shell regains the
    /// terminal. Unless they are resumed, the command is killed just before the lease expires.
    fn stop_with_command(&mut self, signal: i32) {
        let Ok(signal) = Signal::try_from(signal) else {
            return;
        };
        // Without a terminal the command was stopped on purpose: the lock stays held.
        if !self.at_terminal || !self.command.is_some_and(is_stopped) {
            return;
        }
        if std::io::IsTerminal::is_terminal(&std::io::stderr()) {
            say!("evermind: stopped; the lock is not extended until the command resumes");
        }
        signals::take_default_action(signal);
        self.watchdog.request(&Request::Continue);
        self.was_stopped = true;
    }

    /// Kills the command if the watchdog, the child process that supervises it, has died or hung.
    fn finish_without_watchdog(mut self) -> RunOutcome {
        self.canary = None;
        self.outcome.leftovers.stuck = kill_descendants();
        let why = "the watchdog process has died";
        self.outcome.lost.get_or_insert_with(|| why.to_owned());
        self.outcome
    }
}
