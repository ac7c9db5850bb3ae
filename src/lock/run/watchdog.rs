//! The processes between `lock run` and its command.
//!
//! ```text
//! shell -- guard (`evermind lock run`) -- watchdog (`evermind lock watchdog`) -- the command -- …
//!                 `-- canary (`evermind lock canary`)
//! ```
//!
//! The guard talks to the cluster and the user. The watchdog terminates the command if the lease is
//! not extended in time; until then it uses no network, output or terminal. So the command never
//! outlives the lease, even if the guard is killed, panics, is stopped, or blocks on a write.
//!
//! - The command is in the guard's process group and session, as if `env` had started it. So the
//!   keys of the terminal, job control, pipelines and `/dev/tty` work as usual.
//! - The watchdog has its own process group, so that a signal to the job does not kill it, and it
//!   blocks all signals. If the guard's group is orphaned (no shell can continue the job), the
//!   watchdog stays in that group: leaving would make the group stoppable by Ctrl-Z.
//! - The watchdog is a subreaper: every process that the command starts stays below it, even
//!   daemons. It reaps them, and finds them in /proc to terminate them.
//! - When the guard dies, its end of the socket closes, and the watchdog terminates the command.
//!   When the watchdog dies, the command dies by its death signal, SIGKILL, and the guard, also a
//!   subreaper, kills the rest. Only processes of another user (`sudo`) can survive, because only
//!   root may signal them. They are listed on stderr, by the watchdog if the guard has died.
//! - When the command stops, the guard stops too, so that the shell takes over. When the command
//!   dies of a signal, so does the guard. A signal that another process sends to the guard is
//!   forwarded, unless it was sent to the whole group. The canary, a member of the group, tells the
//!   difference.

mod canary;
mod handle;
mod messages;
mod process;

pub(in crate::lock) use canary::{Canary, run as run_canary};
pub(in crate::lock) use handle::{Watchdog, kill_descendants};
pub(in crate::lock) use messages::{Event, KillSchedule, Request};
pub(in crate::lock) use process::{is_stopped, run};

use std::process::Command;

/// Returns a command that runs this binary again, even if its file has been replaced.
fn this_program(subcommand: &str) -> Command {
    use std::os::unix::process::CommandExt as _;
    let mut command = Command::new("/proc/self/exe");
    command.arg0("evermind").args(["lock", subcommand]);
    command
}

/// Sets the name that `ps` and `top` show. Otherwise it would be `exe`.
fn set_name(name: &std::ffi::CStr) {
    let _ = nix::sys::prctl::set_name(name);
}
