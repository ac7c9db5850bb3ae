//! The result of a job, and the exit status that follows from it.

use std::process::ExitCode;
use std::time::Duration;

use evermind_client::{MAX_HOLD_PASSED, Moment, ReleaseOptions};
use evermind_process::exit::{self, Failure};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::getpgrp;

use super::leftovers::Leftovers;
use super::watchdog::Exit;
use crate::cli::signals;

#[derive(Debug, Default)]
pub(super) struct RunOutcome {
    /// The command's exit status, or `None` if the command could not be terminated.
    pub(super) exit: Option<Exit>,
    /// True if the command died of a key such as Ctrl-C that did not reach the caller.
    pub(super) has_caller_missed_key: bool,
    /// True if this process has received SIGTERM or SIGINT.
    pub(super) was_asked_to_end: bool,
    /// The time until which the lock is certainly held. Set only if the command finished normally.
    pub(super) held_until: Option<Moment>,
    /// The reason why the lock was lost while the command ran, or `None` if it was not lost.
    pub(super) lost: Option<String>,
    pub(super) leftovers: Leftovers,
}

impl RunOutcome {
    /// Replaces the command's success, because a signal has interrupted its background processes,
    /// or the end of its stage.
    pub(super) fn interrupt(&mut self, signal: Signal) {
        if self.exit == Some(Exit::Code(0)) {
            self.exit = Some(Exit::Signal(signal as i32));
        }
    }

    /// Returns the outcome that the release reports.
    pub(super) fn for_history(&self, noun: &str, linger: Duration) -> ReleaseOptions {
        ReleaseOptions::failure(match self.exit {
            _ if self.is_at_max_hold() => MAX_HOLD_PASSED.to_owned(),
            _ if let Some(why) = &self.lost => lost(noun, why),
            Some(Exit::Code(0)) if self.is_cut_short(linger) => {
                "background processes did not finish".to_owned()
            }
            Some(Exit::Code(0)) => return ReleaseOptions::success(),
            Some(Exit::Code(code)) => format!("exit code {code}"),
            Some(Exit::Signal(number)) => match Signal::try_from(number) {
                Ok(signal) => format!("signal {signal}"),
                Err(_) => format!("signal {number}"),
            },
            None => "the command could not be terminated".to_owned(),
        })
    }

    /// Returns `true` if a signal such as SIGTERM has ended a job that still had its lock. A signal
    /// to the process group can end the command before this process has read it.
    pub(super) fn was_stopped(&self) -> bool {
        let signal = self.exit.and_then(Exit::signal);
        self.lost.is_none() && (self.was_asked_to_end || signal.is_some_and(signals::interrupts))
    }

    fn is_at_max_hold(&self) -> bool {
        self.lost.as_deref() == Some(MAX_HOLD_PASSED)
    }

    fn is_cut_short(&self, linger: Duration) -> bool {
        !self.leftovers.terminated.is_empty() && !linger.is_zero()
    }

    /// Returns the command's status, or fails if the job was cut short. `success_code` replaces
    /// the status 0, to report a failed release. `history` is the command that explains a loss.
    pub(super) fn exit_status(
        self,
        noun: &str,
        history: &str,
        linger: Duration,
        success_code: u8,
    ) -> Result<ExitCode, Failure> {
        self.leftovers.warn();
        if let Some(why) = &self.lost {
            let next = if self.is_at_max_hold() {
                "raise --max-hold if the command needs more time".to_owned()
            } else {
                format!("`{history}` shows the holders, and the author of a forced release")
            };
            let hint = format!(
                "the command's last changes may be incomplete, and another client may hold the lock now; {next}"
            );
            return Err(Failure::new(lost(noun, why)).hint(hint).code(exit::LOST));
        }
        let is_cut_short = self.is_cut_short(linger);
        let code = match self.exit {
            Some(Exit::Code(0)) if success_code != 0 => success_code.into(),
            Some(Exit::Code(0)) if is_cut_short => {
                return Err(
                    Failure::new("the command's background processes did not finish")
                        .hint("raise --linger, or pass --linger 0 if their work is not needed"),
                );
            }
            Some(Exit::Code(code)) => code,
            Some(Exit::Signal(number)) => match Signal::try_from(number) {
                Ok(signal) => {
                    if self.has_caller_missed_key {
                        let _ = killpg(getpgrp(), signal);
                    }
                    return Ok(signals::die_of(signal));
                }
                // A real-time signal.
                Err(_) => 128 + number,
            },
            None => exit::OTHER.into(),
        };
        Ok(ExitCode::from(u8::try_from(code).unwrap_or(exit::OTHER)))
    }
}

/// Describes the loss of a lock or a session.
pub(super) fn lost(noun: &str, why: &str) -> String {
    format!("the {noun} was lost: {why}")
}
