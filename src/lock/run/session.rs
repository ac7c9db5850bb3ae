//! `evermind session run`: runs a command while keeping a session alive.

use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Duration;

use evermind_process::exit::Failure;

use super::held::{Acquired, Held};
use super::job::{Job, not_started};
use super::options::JobOptions;
use crate::cli::connection::{CONNECTION_VARIABLES, Connection};
use crate::cli::progress::{self, NO_RESPONSE_YET};
use crate::lock::session_id;

/// Opens a session, runs `command` under the watchdog of `lock run`, and closes the session.
pub(crate) async fn run(
    connection: &Connection,
    ttl: Duration,
    owner: impl FnOnce() -> Option<String>,
    options: &JobOptions,
    command: &[OsString],
) -> Result<ExitCode, Failure> {
    options.check_grace(ttl, "--ttl")?;
    let client = connection.client()?;
    let mut set = connection.variables()?;
    let owner = owner();
    let open = async {
        // Otherwise a close by another process would free the locks under the job.
        let opening = client.supervised_session(ttl, owner.as_deref());
        let session = progress::wait_for(&client, NO_RESPONSE_YET, opening)
            .await
            .map_err(not_started)?;
        set.push((session_id::VARIABLE, session.id().to_owned()));
        Ok(Acquired {
            held: Held::Session(session, Box::new(client.clone())),
            length: ttl,
            set,
            crash_report: None,
        })
    };
    let job = Job {
        command,
        options,
        unset: CONNECTION_VARIABLES,
        is_service: false,
    };
    job.run(&client, open).await
}
