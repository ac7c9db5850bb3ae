//! Runs short system commands. If one fails, so does the row.

use std::fmt;
use std::process::{Command, Stdio};

#[derive(Debug)]
pub(crate) enum Failure {
    /// The command could not be started, for example because it is not installed.
    NotStarted(String),
    /// Its exit status and standard error.
    Failed(String),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotStarted(why) => write!(f, "cannot be started: {why}"),
            Self::Failed(why) => f.write_str(why),
        }
    }
}

/// Runs `program` and returns its output. Panics if it does not succeed.
#[track_caller]
pub(crate) fn run(program: &str, arguments: &[&str]) -> String {
    match attempt(program, arguments) {
        Ok(output) => output,
        Err(why) => panic!("{program} {}: {why}", arguments.join(" ")),
    }
}

/// Runs `program` and returns its output.
pub(crate) fn attempt(program: &str, arguments: &[&str]) -> Result<String, Failure> {
    let output = Command::new(program)
        .args(arguments)
        .stdin(Stdio::null())
        .output()
        .map_err(|error| Failure::NotStarted(error.to_string()))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    let why = format!("{program}: {}: {}", output.status, stderr.trim());
    Err(Failure::Failed(why))
}
