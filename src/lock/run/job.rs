//! The steps that `lock run`, `elect` and `session run` share: wait, run the command, release.

use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Duration;

use evermind_client::{Client, Code, Error, Moment, ReleaseOptions};
use evermind_process::exit::{self, Failure};
use evermind_process::say;

use super::guard::Guard;
use super::held::{Acquired, Held, Released};
use super::options::JobOptions;
use super::outcome::RunOutcome;
use crate::cli::client_error::to_failure;
use crate::cli::signals::{self, Signals, fatal_signal};

/// The time for which no signal ends the wait for the end of a stage. The signal that has ended the
/// command may arrive twice, and must not cost the release.
const UNINTERRUPTED: Duration = Duration::from_secs(3);

/// A command to run under a lock or a session.
pub(super) struct Job<'a> {
    pub(super) command: &'a [OsString],
    pub(super) options: &'a JobOptions,
    /// The environment variables that the command does not inherit.
    pub(super) unset: &'a [&'a str],
    /// True for the command of a leader, which normally runs until it is stopped.
    pub(super) is_service: bool,
}

impl Job<'_> {
    /// Waits for `begin`, and runs the command with the variables that it returns. Call this before
    /// any other thread is started.
    pub(super) async fn run(
        &self,
        client: &Client,
        begin: impl Future<Output = Result<Acquired, Failure>>,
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
        let granted = match started {
            Ok(outcome) => outcome?,
            Err(signal) => return Ok(signals::die_of(signal)),
        };
        let mut outcome = self.supervise(&granted, &mut signals).await;
        let (noun, name) = (granted.held.noun(), granted.held.name());
        let history = granted.held.history_command();
        let held_until = outcome.as_ref().ok().and_then(|outcome| outcome.held_until);
        let in_time = held_until.is_some_and(|end| Moment::now() < end);
        // The release comes first, because writing to stderr may block.
        let cluster = client.cluster_identity().map(|it| it.id);
        let mut ended = None;
        let mut success_code = 0;
        let released = if outcome
            .as_ref()
            .is_ok_and(|it| !it.leftovers.stuck.is_empty())
        {
            granted.held.abandon()
        } else {
            let result = outcome.as_ref().map(|it| self.for_history(it, noun));
            release(granted.held, client, result.ok(), &mut signals).await
        };
        match released {
            Released::Yes | Released::Kept => {}
            Released::HoldRefused { refusal, is_closed } => {
                report_refused_hold(&refusal, is_closed);
                success_code = exit::REFUSED;
            }
            Released::Abandoned => {
                say!("warning: the {noun} {name:?} was not released, because the job still runs");
                // A script must not continue as if the lock were free.
                success_code = exit::UNAVAILABLE;
            }
            Released::Interrupted(signal) => {
                say!("warning: the end of the stage is not confirmed, so {name:?} may stay held");
                say!("hint: `evermind lock show` prints the holder and its remaining time");
                if let Ok(outcome) = &mut outcome {
                    outcome.interrupt(signal);
                }
            }
            Released::HadEnded(why) => ended = in_time.then_some(why),
            // A loss, or a failure to start the command, is reported instead.
            Released::Failed(_) | Released::NotKept(_) | Released::EndedByOther
                if !outcome.as_ref().is_ok_and(|it| it.lost.is_none()) => {}
            Released::EndedByOther => {
                say!("error: the command has run, but another process has released the grant");
                say!("hint: no later stage can start; start again from `evermind lock acquire`");
                success_code = exit::NOT_HELD;
            }
            Released::NotKept(error) => {
                let why = error.to_string();
                let code = match error {
                    Error::Lost(_) => exit::NOT_HELD,
                    error => not_started(error).code,
                };
                match code {
                    exit::NOT_HELD if in_time => ended = Some(why),
                    code => {
                        say!("error: the command has run, but --keep has failed: {why}");
                        say!("hint: `evermind lock show` prints the holder and its remaining time");
                        success_code = code;
                    }
                }
            }
            Released::Failed(error) => {
                say!("warning: the {noun} {name:?} was not released: {error}");
                say!(
                    "hint: the {noun} ends when its lease expires, or with `evermind {noun} break --now`"
                );
            }
        }
        let mut outcome = outcome?;
        let is_restored = cluster.is_some() && client.cluster_identity().map(|it| it.id) != cluster;
        let ended = ended.map(|why| {
            if is_restored {
                "the cluster was restored from a backup without it".to_owned()
            } else {
                format!("another client released it: {why}")
            }
        });
        outcome.lost = outcome.lost.or(ended);
        outcome.exit_status(noun, &history, self.options.linger, success_code)
    }

    /// Returns the outcome that the release reports. The stop of a service is no failure.
    fn for_history(&self, outcome: &RunOutcome, noun: &str) -> ReleaseOptions {
        let result = outcome.for_history(noun, self.options.linger);
        if self.is_service && outcome.was_stopped() && result != ReleaseOptions::success() {
            return ReleaseOptions::default();
        }
        result
    }

    /// Runs the command until it exits or the lease is lost.
    async fn supervise(
        &self,
        begun: &Acquired,
        signals: &mut Signals,
    ) -> Result<RunOutcome, Failure> {
        let guard = Guard::start(self.command, self.unset, self.options, begun, signals).map_err(
            |error| {
                Failure::new(format!("cannot start the command: {error}"))
                    .code(exit::NOT_STARTED)
                    .hint("check the limits on processes and open files")
            },
        )?;
        guard.run().await
    }
}

/// Releases `held`. A stage may wait for 1 minute, so it reports that wait, and a signal ends it.
async fn release(
    held: Held,
    client: &Client,
    result: Option<ReleaseOptions>,
    signals: &mut Signals,
) -> Released {
    let is_stage = held.is_adopted();
    let interrupted = async {
        tokio::time::sleep(UNINTERRUPTED).await;
        say!("evermind: the end of the stage is not confirmed yet; retrying for up to 1 minute");
        fatal_signal(signals).await
    };
    tokio::select! {
        biased;
        released = Box::pin(held.release(client, result)) => released,
        signal = interrupted, if is_stage => Released::Interrupted(signal),
    }
}

fn report_refused_hold(refusal: &Error, is_closed: bool) {
    let state = if is_closed {
        "stays closed for at most 24h"
    } else {
        "may be free when its lease expires"
    };
    say!("error: the command has run, but --min-hold was refused: {refusal}");
    say!(
        "hint: the lock {state}; pass --min-hold 24h or less, or use an API key with the permission `long_lease`"
    );
}

/// Converts an error that kept the command from starting. The exit code 75 is reserved for a held
/// lock, because scripts take it to mean that another machine runs the job.
pub(super) fn not_started(error: Error) -> Failure {
    let code = match error.code() {
        _ if matches!(error, Error::Lost(_)) => exit::UNAVAILABLE,
        Some(Code::LockHeld) => exit::NOT_ACQUIRED,
        Some(Code::RateLimited | Code::LimitReached) => exit::UNAVAILABLE,
        _ => exit::OTHER,
    };
    match to_failure(error) {
        failure if failure.code == exit::NOT_ACQUIRED => failure.code(code),
        failure => failure,
    }
}
