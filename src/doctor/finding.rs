//! The results of the checks.

use std::process::ExitCode;

use evermind_client::{Code, Error};
use serde::Serialize;

/// The severity of a finding. Exit codes follow Nagios-style monitoring plugins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Severity {
    Ok,
    /// Worth knowing, but possibly intended. Does not affect the exit code.
    Note,
    /// The cluster works, but is degraded or at risk.
    Warning,
    /// Locks are not granted, or a node cannot run.
    Error,
}

impl Severity {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Note => "note",
            Self::Warning => "warning",
            Self::Error => "error",
        }
    }

    pub(super) fn exit_code(self) -> ExitCode {
        ExitCode::from(match self {
            Self::Ok | Self::Note => 0,
            Self::Warning => 1,
            Self::Error => 2,
        })
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct Finding {
    pub(super) severity: Severity,
    pub(super) check: &'static str,
    pub(super) message: String,
    /// The suggested fix.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) hint: Option<String>,
}

impl Finding {
    pub(super) fn ok(check: &'static str, message: impl Into<String>) -> Self {
        Self {
            severity: Severity::Ok,
            check,
            message: message.into(),
            hint: None,
        }
    }

    /// Returns the note that `what` could not be read. `instead` is the hint.
    pub(super) fn unchecked(check: &'static str, what: &str, error: &Error, instead: &str) -> Self {
        let hint = match error.code() {
            Some(Code::NotFound) => "the node may be older than this command: finish the upgrade",
            _ => instead,
        };
        Self {
            severity: Severity::Note,
            ..Self::warning(check, format!("{what} were not checked: {error}"), hint)
        }
    }

    pub(super) fn warning(
        check: &'static str,
        message: impl Into<String>,
        hint: impl Into<String>,
    ) -> Self {
        Self {
            severity: Severity::Warning,
            hint: Some(hint.into()),
            ..Self::ok(check, message)
        }
    }

    pub(super) fn error(
        check: &'static str,
        message: impl Into<String>,
        hint: impl Into<String>,
    ) -> Self {
        Self {
            severity: Severity::Error,
            ..Self::warning(check, message, hint)
        }
    }
}
