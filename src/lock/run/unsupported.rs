//! Replaces the job outside Linux. The watchdog needs a subreaper, a parent-death signal and
//! `/proc`. Without them a process could outlive the lease unnoticed, so no command is started.

use std::ffi::OsString;
use std::future::{Ready, ready};
use std::process::ExitCode;
use std::sync::OnceLock;

use evermind_client::{Client, Error, Session};
use evermind_process::exit::{self, Failure};

/// A command that cannot run under a lock or a session on this system.
#[allow(dead_code, reason = "the fields of the job on Linux")]
pub(super) struct Job<'a> {
    pub(super) command: &'a [OsString],
    pub(super) unset: &'a [&'a str],
    pub(super) joined: &'a OnceLock<Session>,
}

impl Job<'_> {
    /// Fails without acquiring anything.
    pub(super) fn run<T>(
        &self,
        _: &Client,
        _begin: impl Future<Output = Result<T, Error>>,
    ) -> Ready<Result<ExitCode, Failure>> {
        let failure = Failure::new(
            "running a command under a lock needs Linux: \
             on this system its processes could outlive the lease",
        );
        ready(Err(failure
            .hint(
                "use `evermind lock acquire` and `lock release`, a client library, or a container",
            )
            .code(exit::NOT_STARTED)))
    }
}
