//! The steps that `lock run`, `elect` and `session run` share: wait, run the command, release.

use std::ffi::OsString;
use std::process::ExitCode;

use evermind_client::{Client, Error, Moment};
use evermind_process::exit::{self, Failure};
use evermind_process::say;
use nix::sys::signal::Signal;

use super::guard::{Exit, Guard, RunOutcome};
use super::held::{Begun, Held, Released};
use super::schedule;
use super::signals::{self, Signals};
use super::watchdog::Watchdog;
use crate::cli::client_error::to_failure;

/// A command to run under a lock or a session.
pub(super) struct Job<'a> {
    pub(super) command: &'a [OsString],
    /// The environment variables that the command does not inherit.
    pub(super) unset: &'a [&'a str],
}

impl Job<'_> {
    /// Waits for `begin`, and runs the command with the variables that it returns. Call this before
    /// any other thread is started.
    pub(super) async fn run(
        &self,
        client: &Client,
        begin: impl Future<Output = Result<Begun, Error>>,
    ) -> Result<ExitCode, Failure> {
        let mut signals = Signals::new()
            .map_err(|error| Failure::new(format!("cannot listen for signals: {error}")))?;
        let started = tokio::select! {
            outcome = begin => Ok(outcome),
            signal = fatal_signal(&mut signals) => Err(signal),
        };
        if !matches!(started, Ok(Ok(_))) {
            // Waits for the release of an acquire that may have been granted.
            client.close().await;
        }
        let begun = match started {
            Ok(outcome) => outcome.map_err(to_failure)?,
            Err(signal) => return Ok(signals::die_of(signal)),
        };
        match self.supervise(&begun, &mut signals).await {
            Ok(outcome) => conclude(begun.held, outcome).await,
            Err(failure) => {
                begun.held.release(false).await;
                Err(failure)
            }
        }
    }

    /// Runs the command until it exits or the lease is lost.
    async fn supervise(&self, begun: &Begun, signals: &mut Signals) -> Result<RunOutcome, Failure> {
        let (held, length, set) = (&begun.held, begun.length, &begun.set);
        let deadline = held.lease().deadline();
        let schedule = schedule::before(deadline, length);
        let blocked = signals.blocked_before();
        let watchdog =
            Watchdog::start(self.command, set, self.unset, blocked, schedule).map_err(|error| {
                Failure::new(format!("cannot start the command: {error}"))
                    .code(exit::NOT_STARTED)
                    .hint("check the limits on processes and open files")
            })?;
        let guard = Guard::new(held, deadline, length, signals, watchdog);
        guard.run().await
    }
}

/// Waits for a signal whose default action is to terminate. Ctrl-Z still stops this process.
async fn fatal_signal(signals: &mut Signals) -> Signal {
    loop {
        let received = signals.next().await;
        if received.stops() {
            signals::take_default_action(received.signal);
        } else if !received.is_ignored_by_default() {
            return received.signal;
        }
    }
}

/// Releases the lock or the session, then exits with the command's status, or fails after a loss.
async fn conclude(held: Held, outcome: RunOutcome) -> Result<ExitCode, Failure> {
    let (noun, name, end) = (held.noun(), held.name(), held.end());
    let in_time = outcome.held_until.is_some_and(|end| Moment::now() < end);
    // The release comes first, because writing to stderr may block.
    let released = held.release(true).await;
    outcome.leftovers.warn();
    let lost = match (outcome.lost, released) {
        (Some(why), _) => Some(why),
        (None, Released::Yes) => None,
        (None, Released::HadEnded(why)) => {
            in_time.then(|| format!("another client released it: {why}"))
        }
        (None, Released::Unknown(why)) => {
            say!("warning: the {noun} {name:?} was not released: {why}");
            say!("hint: the {noun} ends when {end}");
            None
        }
    };
    if let Some(why) = lost {
        return Err(Failure::new(format!("the {noun} was lost: {why}"))
            .hint("the command's last changes may be incomplete, and another client may hold the lock now")
            .code(exit::LOST));
    }
    Ok(match outcome.exit {
        Some(Exit::Code(code)) => ExitCode::from(u8::try_from(code).unwrap_or(exit::OTHER)),
        Some(Exit::Signal(signal)) => signals::die_of(signal),
        None => ExitCode::from(exit::OTHER),
    })
}
