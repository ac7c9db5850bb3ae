//! `evermind session`: keeps many locks alive with one request.

use std::os::unix::process::parent_id;
use std::process::ExitCode;
use std::time::Duration;

use clap::Subcommand;
use evermind_client::{Client, Error, Response, Session};
use evermind_lock::limits::{LEASE_MS_MAX, SESSION_MS_MIN};
use evermind_process::exit::Failure;
use evermind_process::runtime::single_threaded;
use evermind_process::say;
use humantime::parse_duration;
use serde_json::json;

use crate::cli::client_error::to_failure;
use crate::cli::connection::ClientArgs;
use crate::cli::duration;
use crate::cli::help;
use crate::cli::output::{self, Output};
use crate::cli::progress::{self, NO_RESPONSE_YET};
use crate::lock::owner;

/// Manage sessions, which keep many locks alive with one keep-alive
///
/// Locks acquired with `evermind lock acquire --session ID` are held until the session expires or
/// is closed.
#[derive(Debug, clap::Args)]
#[command(after_help = format!("In a script:\n  \
    session=$(evermind session open)\n  \
    evermind session keep \"$session\" &\n  \
    evermind lock acquire shard-1 --session \"$session\"\n  \
    evermind lock acquire shard-2 --session \"$session\"\n  \
    ...\n  \
    evermind session close \"$session\"\n\n{}", help::LOCK_TABLE))]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Open a session and print its id
    Open {
        /// Time after which the session expires without a keep-alive, 1s to 24h
        #[arg(long, value_parser = parse_ttl, value_name = "TIME", default_value = "15s")]
        ttl: Duration,
        /// Owner label shown to other clients for the session's locks; defaults to user@host:pid
        #[arg(long, value_name = "TEXT")]
        owner: Option<String>,
        #[command(flatten)]
        common: ClientArgs,
    },
    /// Send keep-alives until this command or its parent process exits
    Keep {
        /// Session id, as printed by `session open`
        id: String,
        /// Send one keep-alive and exit
        #[arg(long)]
        once: bool,
        #[command(flatten)]
        common: ClientArgs,
    },
    /// Close a session and release its locks
    Close {
        /// Session id, as printed by `session open`
        id: String,
        #[command(flatten)]
        common: ClientArgs,
    },
}

fn parse_ttl(text: &str) -> Result<Duration, String> {
    let ttl = parse_duration(text).map_err(|error| error.to_string())?;
    let bounds = SESSION_MS_MIN..=LEASE_MS_MAX;
    if bounds.contains(&duration::as_ms(ttl)) {
        return Ok(ttl);
    }
    Err("must be between 1s and 24h".to_owned())
}

pub(crate) fn run(args: &Args) -> Result<ExitCode, Failure> {
    let (Command::Open { common, .. }
    | Command::Keep { common, .. }
    | Command::Close { common, .. }) = &args.command;
    let client = common.connection.client()?;
    let runtime = single_threaded()?;
    if let Command::Keep {
        id, once: false, ..
    } = &args.command
    {
        return match runtime.block_on(keep(&client, id)) {
            Some(error) => Err(to_failure(error)),
            None => Ok(ExitCode::SUCCESS),
        };
    }
    let outcome = runtime.block_on(execute(&client.fail_fast(), &args.command));
    output::print(common.json, outcome, to_failure)
}

async fn execute(client: &Client, command: &Command) -> Result<Output, Error> {
    // `open` prints only the id, for scripts.
    let (response, text): (Response<Session>, fn(&Session) -> String) = match command {
        Command::Open { ttl, owner, .. } => {
            let owner = owner.clone().or_else(|| owner::of(parent_id()));
            let opening = client.open_session(*ttl, owner.as_deref());
            let response = progress::wait_for(client, NO_RESPONSE_YET, opening).await?;
            (response, |session| format!("{}\n", session.id))
        }
        Command::Keep { id, .. } => {
            let keeping = client.keep_session(id);
            let response = progress::wait_for(client, NO_RESPONSE_YET, keeping).await?;
            (response, |session| {
                format!("{} left\n", duration::show(session.expires_in_ms))
            })
        }
        Command::Close { id, .. } => {
            let closing = client.close_session(id);
            let was_open = progress::wait_for(client, NO_RESPONSE_YET, closing).await?;
            if !was_open {
                say!(
                    "evermind: no such session: it has already expired or been closed, or the id \
                     is wrong; if the id is wrong, your locks are still held"
                );
            }
            let text = if was_open { "closed\n" } else { "" };
            return Ok(Output {
                json: json!({ "closed": was_open }).to_string(),
                text: text.to_owned(),
            });
        }
    };
    Ok(Output {
        text: text(&response.value),
        json: response.body,
    })
}

/// Sends keep-alives until one fails, and returns the error. Returns `None` if the parent process
/// has exited, so that its locks are not held forever.
async fn keep(client: &Client, id: &str) -> Option<Error> {
    let parent = parent_id();
    loop {
        if parent_id() != parent {
            return None;
        }
        let keeping = client.keep_session(id);
        match progress::wait_for(client, NO_RESPONSE_YET, keeping).await {
            // Leaves time for two more attempts.
            Ok(session) => {
                let left = Duration::from_millis(session.value.expires_in_ms);
                tokio::time::sleep(left / 3).await;
            }
            Err(error) => return Some(error),
        }
    }
}
