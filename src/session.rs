//! `evermind session`: keeps many locks alive with one request.

use std::os::unix::process::parent_id;
use std::process::ExitCode;
use std::time::Duration;

use clap::Subcommand;
use evermind_client::{Client, Error, Session};
use evermind_lock::limits::{LEASE_MS_MAX, SESSION_MS_MIN};
use evermind_process::exit::Failure;
use evermind_process::runtime::single_threaded;
use evermind_process::say;
use humantime::parse_duration;
use serde_json::json;

use crate::admin::sessions;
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
    ///
    /// Prints a warning if one of the session's locks is force-released.
    Keep {
        /// Session id, as printed by `session open`
        #[arg(value_parser = parse_id)]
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
        #[arg(value_parser = parse_id)]
        id: String,
        #[command(flatten)]
        common: ClientArgs,
    },
    /// List open sessions
    List(sessions::List),
    /// Force-close the sessions of other clients, and force-release their locks
    Break(sessions::Break),
}

fn parse_id(text: &str) -> Result<String, &'static str> {
    if text.starts_with(sessions::NAME_PREFIX) {
        return Err("expected a session id, not a name; `session break` closes a session by name");
    }
    Ok(text.to_owned())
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
    let (client, json) = match &args.command {
        Command::Open { common, .. }
        | Command::Keep { common, .. }
        | Command::Close { common, .. } => (common.connection.client()?, common.json),
        Command::List(args) => (args.client()?, args.scope.json),
        Command::Break(args) => return sessions::break_sessions(args),
    };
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
    output::print(json, outcome, to_failure)
}

async fn execute(client: &Client, command: &Command) -> Result<Output, Error> {
    let (json, text) = match command {
        Command::Open { ttl, owner, .. } => {
            let owner = owner.clone().or_else(|| owner::of(parent_id()));
            let opening = client.open_session(*ttl, owner.as_deref());
            let response = progress::wait_for(client, NO_RESPONSE_YET, opening).await?;
            // Only the id, for scripts.
            (response.body, format!("{}\n", response.value.id))
        }
        Command::Keep { id, .. } => {
            let keeping = client.keep_session(id);
            let response = progress::wait_for(client, NO_RESPONSE_YET, keeping).await?;
            warn_of_forced_releases(None, &response.value);
            let left = duration::show(response.value.expires_in_ms);
            (response.body, format!("{left} left\n"))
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
            (json!({ "closed": was_open }).to_string(), text.to_owned())
        }
        Command::List(args) => return sessions::list(client, args).await,
        Command::Break(_) => unreachable!("`session::run` dispatches this subcommand earlier"),
    };
    Ok(Output { json, text })
}

/// Warns of each force-released lock that the keep-alive response `session` lists, unless the
/// `previous` response already listed it.
fn warn_of_forced_releases(previous: Option<&Session>, session: &Session) {
    let is_new = |lock: &&_| previous.is_none_or(|old| !old.force_released.contains(lock));
    let counted = previous.map_or(0, |old| old.force_release_count);
    let mut unlisted = session.force_release_count.saturating_sub(counted);
    for lock in session.force_released.iter().filter(is_new) {
        unlisted = unlisted.saturating_sub(1);
        let (key, token, reason) = (&lock.key, lock.fencing_token, &lock.reason);
        say!("warning: the lock {key:?} with fencing token {token} was force-released: {reason}");
    }
    if unlisted > 0 {
        say!("warning: other locks of this session that were force-released: {unlisted}");
    }
}

/// Sends keep-alives until one fails, and returns the error. Returns `None` if the parent process
/// has exited, so that its locks are not held forever.
async fn keep(client: &Client, id: &str) -> Option<Error> {
    let parent = parent_id();
    let mut previous = None;
    loop {
        if parent_id() != parent {
            return None;
        }
        let keeping = client.keep_session(id);
        match progress::wait_for(client, NO_RESPONSE_YET, keeping).await {
            Ok(session) => {
                warn_of_forced_releases(previous.as_ref(), &session.value);
                let left = Duration::from_millis(session.value.expires_in_ms);
                previous = Some(session.value);
                // Leaves time for two more attempts.
                tokio::time::sleep(left / 3).await;
            }
            Err(error) => return Some(error),
        }
    }
}
