//! `evermind lock launcher`: prepares its own process, then executes the command.

use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};

use evermind_process::exit::{self, Failure};
use nix::unistd::{Pid, getpgrp, getppid};

use super::messages;
use crate::lock::run::platform::Platform;
use crate::lock::run::signals;
use crate::lock::run::terminal::Terminal;

#[derive(Debug, clap::Args)]
pub(in crate::lock) struct Args {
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

pub(in crate::lock) fn run(args: &Args) -> Result<ExitCode, Failure> {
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
    let is_script = program
        .to_string_lossy()
        .contains([' ', ';', '|', '&', '>']);
    Err(match error.kind() {
        std::io::ErrorKind::NotFound if is_script => failure
            .code(exit::NOT_FOUND)
            .hint("no shell reads the command: to run a script, use `-- sh -c 'SCRIPT'`"),
        std::io::ErrorKind::NotFound => failure
            .code(exit::NOT_FOUND)
            .hint("check that it is installed and in PATH"),
        _ => failure
            .code(exit::NOT_STARTED)
            .hint("check that the file is executable by this user"),
    })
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
