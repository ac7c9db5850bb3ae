//! Extends the lease of a lock while the command of `lock run` is running.

use std::pin::Pin;
use std::time::Duration;

use evermind_client::{Error, Extended, Moment, Response};
use evermind_process::exit::{self, Failure};
use evermind_process::say;
use nix::sys::signal::Signal;
use nix::unistd::Pid;

use super::held_lease::HeldLease;
use super::leftovers::Leftovers;
use super::own_lock::{OwnLock, has_ended};
use super::signals::{self, Received, Signals};
use super::watchdog::{
    Canary, Event, KillSchedule, Request, Watchdog, is_stopped, kill_descendants,
};

const RETRY_AFTER: Duration = Duration::from_millis(500);
/// Maximum sleep between lease checks. Timers stop while the machine is suspended; leases do not.
const TICK: Duration = Duration::from_millis(200);
/// Time to wait for the watchdog (the child process that kills the command) before assuming that it
/// is hung, counted from when it should have sent SIGKILL. This exceeds the 2 s for which the
/// watchdog itself waits for killed processes to exit.
const WATCHDOG_TIMEOUT: Duration = Duration::from_secs(3);
const NO_RESPONSE: &str = "no response in time";

type Extension<'a> = Pin<Box<dyn Future<Output = Result<Response<Extended>, Error>> + 'a>>;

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
    lock: &'a OwnLock,
    lease: HeldLease,
    signals: &'a mut Signals,
    watchdog: Watchdog,
    /// A helper process that detects signals sent to the whole process group. Such signals reach
    /// the command directly, so they must not be forwarded.
    canary: Option<Canary>,
    command: Option<Pid>,
    /// True if this process has a controlling terminal. It then suspends itself whenever the
    /// command is suspended, so that the shell's job control works.
    at_terminal: bool,
    extend_at: Moment,
    /// The error to report if the lock is not extended in time.
    last_error: String,
    outcome: RunOutcome,
}

impl<'a> Guard<'a> {
    pub(super) fn new(
        lock: &'a OwnLock,
        lease: HeldLease,
        signals: &'a mut Signals,
        watchdog: Watchdog,
    ) -> Self {
        let at_terminal = std::fs::File::open("/dev/tty").is_ok() && Pid::this().as_raw() != 1;
        Self {
            lock,
            extend_at: lease.extend_at(),
            lease,
            signals,
            watchdog,
            canary: Canary::start().ok(),
            command: None,
            at_terminal,
            last_error: NO_RESPONSE.to_owned(),
            outcome: RunOutcome::default(),
        }
    }

    /// Extends the lock until the command and its descendants have exited.
    pub(super) async fn run(mut self) -> Result<RunOutcome, Failure> {
        let lock = self.lock;
        let mut extension: Option<Extension<'_>> = None;
        loop {
            let now = Moment::now();
            if now >= self.lease.kill_at().plus(WATCHDOG_TIMEOUT) {
                return Ok(self.finish_without_watchdog());
            }
            let may_extend = self.outcome.lost.is_none() && extension.is_none();
            if may_extend && now >= self.extend_at {
                extension = Some(Box::pin(lock.extend(self.lease.extend_by_ms(now))));
            }
            let pause = if extension.is_some() {
                TICK
            } else {
                self.extend_at.since(now).min(TICK)
            };
            tokio::select! {
                event = self.watchdog.next() => match event {
                    Some(Event::Done(leftovers)) => {
                        self.outcome.leftovers = leftovers;
                        self.outcome.held_until = Some(self.lease.kill_at());
                        return Ok(self.outcome);
                    }
                    Some(Event::NotStarted(why)) => {
                        return Err(Failure::new(format!("cannot start the command: {why}"))
                            .code(exit::NOT_STARTED)
                            .hint("check the limit on the number of processes (ulimit -u)"));
                    }
                    Some(Event::Late) => {
                        return Err(Failure::new("the lock was lost before the command started")
                            .code(exit::NOT_ACQUIRED)
                            .hint("try again later"));
                    }
                    Some(event) => self.on_event(&event),
                    None => return Ok(self.finish_without_watchdog()),
                },
                received = self.signals.next() => self.forward(received).await,
                outcome = pending_or_done(&mut extension) => {
                    extension = None;
                    self.on_extension(outcome);
                }
                () = tokio::time::sleep(pause.max(Duration::from_millis(1))) => {}
            }
        }
    }

    fn on_event(&mut self, event: &Event) {
        match *event {
            Event::Started(pid) => self.command = Some(Pid::from_raw(pid)),
            Event::Stopped(signal) => self.stop_with_command(signal),
            Event::Terminating if self.outcome.lost.is_none() => {
                self.outcome.lost = Some(self.last_error.clone());
                warn_lost(&self.last_error);
            }
            Event::Exited { code, signal } => {
                let signal = signal.and_then(|signal| Signal::try_from(signal).ok());
                self.outcome.exit = signal.map(Exit::Signal).or(code.map(Exit::Code));
            }
            Event::Terminating | Event::NotStarted(_) | Event::Late | Event::Done(_) => {}
        }
    }

    fn on_extension(&mut self, outcome: Result<Response<Extended>, Error>) {
        match outcome {
            Ok(extension) => {
                self.lease.extended(&extension);
                self.extend_at = self.lease.extend_at();
                NO_RESPONSE.clone_into(&mut self.last_error);
                let schedule = self.lease.kill_schedule();
                self.watchdog.request(&Request::Reschedule(schedule));
            }
            Err(error) => {
                self.last_error = error.to_string();
                self.extend_at = Moment::now().plus(RETRY_AFTER);
                if has_ended(&error) && self.outcome.lost.is_none() {
                    let now = Moment::now();
                    let kill_at = self.lease.kill_at().min(now.plus(self.lease.term_grace()));
                    // Terminate the command before the warning, which may block or fail.
                    let schedule = KillSchedule::new(now, kill_at);
                    self.watchdog.request(&Request::Reschedule(schedule));
                    self.outcome.lost = Some(self.last_error.clone());
                    warn_lost(&self.last_error);
                }
            }
        }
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
        if self.outcome.lost.is_none() {
            "the process was stopped, or got no response, for too long"
                .clone_into(&mut self.last_error);
        }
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

/// Waits for the response to the pending lease extension, or forever if none is pending.
async fn pending_or_done(
    extension: &mut Option<Extension<'_>>,
) -> Result<Response<Extended>, Error> {
    match extension {
        Some(extension) => extension.await,
        None => std::future::pending().await,
    }
}

fn warn_lost(why: &str) {
    say!("warning: cannot extend the lock, terminating the command: {why}");
}
