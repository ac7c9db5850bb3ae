//! Exit codes, and the error with which a command or a node exits.

use std::process::ExitCode;

use crate::say;

/// The exit code for an error that has no more specific code.
pub const OTHER: u8 = 1;
/// Invalid arguments; clap uses the same code.
pub const USAGE: u8 = 2;
/// The lock is not held, or its holder has a different `uuid`.
pub const NOT_HELD: u8 = 3;
/// The licence or API key does not exist.
pub const NO_SUCH: u8 = 3;
/// `EX_UNAVAILABLE`: no reachable node, no leader, or an unknown outcome.
pub const UNAVAILABLE: u8 = 69;
/// `EX_TEMPFAIL`: the wait for the lock timed out, or a limit was reached.
pub const NOT_ACQUIRED: u8 = 75;
/// The lock was lost while the child command that it protects was running.
pub const LOST: u8 = 76;
/// `EX_NOPERM`: a credential (API key, licence key or admin token) or a licence was rejected.
pub const REFUSED: u8 = 77;
/// `EX_CONFIG`: restarting the node will not help. Its data directory is damaged or an outdated
/// copy, or the node was removed from the cluster.
pub const NODE_UNFIT: u8 = 78;
/// A change took effect, but the wait that follows it timed out; timeout(1) uses the same code.
pub const TIMED_OUT: u8 = 124;
/// The child command cannot be executed; shells use the same code.
pub const NOT_STARTED: u8 = 126;
/// The child command does not exist; shells use the same code.
pub const NOT_FOUND: u8 = 127;

/// A failed command: what happened, what to do next, and the exit code.
#[derive(Debug, PartialEq, Eq)]
pub struct Failure {
    /// Description of the error.
    pub message: String,
    /// Suggested next step.
    pub hint: Option<String>,
    /// Exit code of the process.
    pub code: u8,
}

impl Failure {
    /// Creates a failure with the exit code [`OTHER`].
    pub fn new(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            hint: None,
            code: OTHER,
        }
    }

    /// Creates a failure whose message is `what`, followed by the error and its sources.
    pub fn caused_by(what: &str, error: &dyn std::error::Error) -> Self {
        let mut message = format!("{what}: {error}");
        let mut source = error.source();
        while let Some(error) = source {
            message.push_str(": ");
            message.push_str(&error.to_string());
            source = error.source();
        }
        Self::new(message)
    }

    /// Creates a failure with the exit code [`USAGE`].
    pub fn usage(message: impl Into<String>) -> Self {
        Self::new(message).code(USAGE)
    }

    /// Sets the suggested next step, which is printed after the error message.
    #[must_use]
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = Some(hint.into());
        self
    }

    /// Sets the exit code.
    #[must_use]
    pub fn code(mut self, code: u8) -> Self {
        self.code = code;
        self
    }

    /// Prints the message and the hint on stderr, and returns the exit code.
    pub fn report(&self) -> ExitCode {
        say!("error: {}", self.message);
        if let Some(hint) = &self.hint {
            say!("hint: {hint}");
        }
        ExitCode::from(self.code)
    }
}
