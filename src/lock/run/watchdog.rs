//! The processes between `lock run` and its command. The command and its descendants are the job.
//!
//! ```text
//! shell -- guard (`evermind lock run`) -- watchdog (`evermind lock watchdog`) -- the command -- …
//!                 `-- canary (`evermind lock canary`)
//! ```
//!
//! The guard talks to the cluster and the user. The watchdog terminates the job if the lease is not
//! extended in time; until then it uses no network, output or terminal. So the job never outlives
//! the lease, even if the guard is killed, panics, is stopped, or blocks on a write.
//!
//! - The watchdog blocks signals, and shares no process group with the guard or the job.
//! - When the guard dies, its end of the socket closes, and the watchdog terminates the job. When
//!   the watchdog dies, the guard kills the job. When the watchdog is stopped, the guard resumes it.
//! - When the command stops, the guard stops too, so that the shell takes over. When the command
//!   resumes or exits, the watchdog resumes the guard. When the command dies of a signal, so does
//!   the guard.
//! - A signal to the guard is meant for the command, and a signal to the guard's process group for
//!   the whole job. The canary, a member of that group, tells the difference.
//!
//! With POSIX alone, the job is a process group. The guard forwards both kinds of signal, and lends
//! the terminal to that group. ps(1) finds the descendants that have left the group, as long as
//! their parents live; the groups that are known are stopped on time even if `ps` fails.
//!
//! On Linux the watchdog and the guard are subreapers, so every process of the job stays below
//! them, and is found in /proc. The job therefore stays in the guard's process group, as if `env`
//! had started it. The command also gets SIGKILL from the kernel when the watchdog dies.

mod canary;
mod child;
mod crash_report;
mod entry;
mod handle;
mod helper;
mod launcher;
mod link;
mod messages;
mod running;
mod supervisor;
mod tracker;

pub(in crate::lock) use self::canary::{Canary, Received};
pub(in crate::lock) use self::crash_report::CrashReport;
pub(crate) use self::entry::run_if_internal;
pub(in crate::lock) use self::handle::Watchdog;
pub(in crate::lock) use self::messages::{Event, Exit, Request, Start};

/// The watchdog's process name. If `pkill -9 evermind` matched it too, no process would be left to
/// terminate the job.
const NAME: &std::ffi::CStr = c"job-watchdog";
