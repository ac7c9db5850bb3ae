//! `evermind lock exec`: sets a parent-death signal, then executes the command.

use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};

use evermind_process::exit::{self, Failure};

use super::signals;

#[derive(Debug, clap::Args)]
pub(in crate::lock) struct Args {
    /// Process id of the parent; the command is killed if the parent dies
    #[arg(long)]
    parent: i32,
    /// Signal numbers to block in the command
    #[arg(long, value_delimiter = ',', num_args = 0..)]
    blocked: Vec<String>,
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

pub(in crate::lock) fn run(args: &Args) -> Result<ExitCode, Failure> {
    let Some((program, arguments)) = args.command.split_first() else {
        return Err(Failure::usage("no command given"));
    };
    die_with(args.parent)?;
    let blocked = args.blocked.iter().filter_map(|signal| signal.parse().ok());
    let restored = signals::from_numbers(blocked).thread_set_mask();
    restored.map_err(|error| Failure::new(format!("cannot unblock signals: {error}")))?;
    // A setuid binary such as `sudo` loses the parent-death signal here. The watchdog lists the
    // processes that it cannot terminate.
    let error = Command::new(program).args(arguments).exec();
    let failure = Failure::new(format!("cannot run {}: {error}", program.display()));
    Err(match error.kind() {
        std::io::ErrorKind::NotFound => failure
            .code(exit::NOT_FOUND)
            .hint("check that it is installed and in PATH"),
        _ => failure
            .code(exit::NOT_STARTED)
            .hint("check that the file is executable by this user"),
    })
}

/// Asks the kernel to kill this process when its parent dies.
fn die_with(parent: i32) -> Result<(), Failure> {
    use nix::sys::{prctl, signal::Signal};
    let failure = |why: String| Failure::new(format!("cannot run the command: {why}"));
    prctl::set_pdeathsig(Signal::SIGKILL).map_err(|error| failure(error.to_string()))?;
    // The parent may have died before the call above.
    if nix::unistd::getppid().as_raw() != parent {
        return Err(failure("the watchdog process has died".to_owned()));
    }
    Ok(())
}
