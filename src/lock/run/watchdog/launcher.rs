//! `evermind lock launcher`: prepares its own process, then executes the command.

use std::ffi::{OsStr, OsString};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, ExitCode};

use evermind_process::exit::{self, Failure};
use nix::unistd::{Pid, getpgrp, getppid};

use super::messages;
use crate::cli::signals;
use crate::lock::run::platform::Platform;
use crate::lock::run::terminal::Terminal;

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Process id of the parent; the command is killed if the parent dies
    #[arg(long)]
    parent: i32,
    /// Signal numbers to block in the command
    #[arg(long)]
    blocked: Vec<i32>,
    /// Process group from which the command takes the terminal
    #[arg(long)]
    terminal_from: Option<i32>,
    /// Set no parent-death signal
    #[arg(long)]
    posix_only: bool,
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

pub(super) fn run(args: &Args) -> Result<ExitCode, Failure> {
    let Some((program, arguments)) = args.command.split_first() else {
        return Err(Failure::usage("no command given"));
    };
    let platform = if args.posix_only {
        Platform::Posix
    } else {
        Platform::Linux
    };
    // The watchdog sends stdin once it is ready to supervise this process.
    let stdin = messages::receive_descriptor(std::io::stdin()).map_err(|error| {
        Failure::new(format!("cannot run the command: {error}")).code(exit::NOT_STARTED)
    })?;
    die_with(platform, args.parent)?;
    if let Some(group) = args.terminal_from
        && let Some(terminal) = Terminal::open()
    {
        terminal.pass(Pid::from_raw(group), getpgrp());
    }
    let blocked = args.blocked.iter().copied();
    let restored = signals::from_numbers(blocked).thread_set_mask();
    restored.map_err(|error| Failure::new(format!("cannot unblock signals: {error}")))?;
    // A setuid binary such as `sudo` loses the parent-death signal here. The watchdog lists the
    // processes that it cannot terminate.
    let error = Command::new(program).args(arguments).stdin(stdin).exec();
    let failure = Failure::new(format!("cannot run {}: {error}", program.display()));
    Err(match error.kind() {
        std::io::ErrorKind::NotFound => failure.code(exit::NOT_FOUND).hint(not_found_hint(program)),
        _ => failure
            .code(exit::NOT_STARTED)
            .hint("check that the file is executable by this user"),
    })
}

fn not_found_hint(program: &OsStr) -> &'static str {
    let text = program.to_string_lossy();
    // The kernel reports a missing interpreter as if the file itself were missing.
    if text.contains('/') && Path::new(program).is_file() {
        "the file exists, but its interpreter does not: check the `#!` line, which must not end with CRLF"
    } else if text.contains([' ', ';', '|', '&', '>', '=']) {
        "no shell reads the command: to run a script, use `-- sh -c 'SCRIPT'`"
    } else {
        "check that it is installed and in PATH"
    }
}

/// Fails if the parent has died. On Linux, its later death kills this process.
fn die_with(platform: Platform, parent: i32) -> Result<(), Failure> {
    let failure = |why: String| Failure::new(format!("cannot run the command: {why}"));
    platform
        .die_with_parent()
        .map_err(|error| failure(error.to_string()))?;
    // The parent may have died before the call above.
    if getppid().as_raw() != parent {
        return Err(failure("the watchdog process has died".to_owned()));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hint_names_the_missing_part() {
        let dir = tempfile::tempdir().unwrap();
        let script = dir.path().join("nightly job.sh");
        std::fs::write(&script, "#!/bin/sh\r\n").unwrap();
        assert!(not_found_hint(script.as_os_str()).contains("CRLF"));
        assert!(not_found_hint(OsStr::new("TZ=UTC")).contains("sh -c"));
        assert!(not_found_hint(OsStr::new("no-such-command")).contains("PATH"));
    }
}
