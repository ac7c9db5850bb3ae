//! The entry point of the processes that `lock run` starts.
//!
//! They have a parser of their own, because building the parser of the whole command line would be
//! most of their work.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{Parser, Subcommand as _};
use evermind_process::exit::Failure;

use super::{canary, launcher, supervisor};

/// Internal to `evermind lock run`
#[derive(Parser)]
enum Role {
    /// Terminate the command when the lock is lost
    Watchdog,
    /// Replace this process with the command
    Launcher(launcher::Args),
    /// Detect signals to the whole process group
    Canary,
}

/// Runs a command line such as `evermind lock watchdog`. Returns `None` for a public command.
pub(crate) fn run_if_internal(words: &[OsString]) -> Option<Result<ExitCode, Failure>> {
    let [_program, command, role, ..] = words else {
        return None;
    };
    if command != "lock" || !Role::has_subcommand(role.to_str()?) {
        return None;
    }
    Some(match Role::parse_from(&words[1..]) {
        Role::Watchdog => supervisor::run(),
        Role::Launcher(args) => launcher::run(&args),
        Role::Canary => canary::run(),
    })
}
