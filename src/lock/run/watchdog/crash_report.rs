//! The release that the watchdog sends after the guard has died.
//!
//! The history learns of a crash when the lease expires. With `--min-hold` that can be a day later,
//! so the watchdog records the failure once it has terminated the job.

use std::io;
use std::process::Stdio;
use std::time::Duration;

use evermind_client::{HeldLock, Moment};
use serde::{Deserialize, Serialize};

use crate::cli::connection::CONNECTION_VARIABLES;
use crate::lock::holder::WATCHDOG_UUID;
use crate::lock::run::platform::Platform;

const MESSAGE: &str = "the process that held the lock has died";

/// Has secrets, so it does not implement `Debug`.
#[derive(Clone, Serialize, Deserialize)]
pub(in crate::lock) struct CrashReport {
    /// The environment variables that select the cluster and the API key.
    connection: Vec<(String, String)>,
    key: String,
    uuid: String,
    /// The end of the minimum hold time, as a time since boot.
    closed_until: Duration,
    /// The time for which a crash keeps the lock closed without a minimum hold time.
    expiry: Duration,
}

impl CrashReport {
    /// `expiry` is the lease plus the lock delay.
    pub(in crate::lock) fn new(
        connection: Vec<(&str, String)>,
        lock: &HeldLock,
        closed_until: Moment,
        expiry: Duration,
    ) -> Self {
        let owned = |(name, value): (&str, String)| (name.to_owned(), value);
        Self {
            connection: connection.into_iter().map(owned).collect(),
            key: lock.key().to_owned(),
            uuid: lock.uuid().to_owned(),
            closed_until: closed_until.since_boot(),
            expiry,
        }
    }

    /// Records the failure, and leaves the lock closed for the rest of the minimum hold time. Does
    /// nothing near the end of that time, because the lock would open earlier than after an expiry.
    pub(super) fn send(&self, platform: Platform) -> io::Result<()> {
        let left = Moment::at_since_boot(self.closed_until).left();
        if left <= self.expiry {
            return Ok(());
        }
        let mut release = platform.this_program(c"evermind", "release")?;
        for name in CONNECTION_VARIABLES {
            release.env_remove(name);
        }
        release
            .envs(self.connection.iter().cloned())
            .env(WATCHDOG_UUID, &self.uuid)
            .args(["--outcome", "failure", "--message", MESSAGE])
            .arg(format!("--after={}ms", left.as_millis() + 1))
            .args(["--", &self.key])
            .stdout(Stdio::null());
        release.status().map(drop)
    }
}
