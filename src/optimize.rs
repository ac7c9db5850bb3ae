//! `evermind optimize`: recommends lock settings from usage statistics.

mod locks;
mod retries;
mod what_if;

use std::process::ExitCode;

use clap::ValueEnum as _;
use evermind_client::{Client, Endpoint, Error, LockStatistics, Response};
use evermind_process::exit::Failure;
use evermind_process::runtime::single_threaded;
use evermind_process::say;
use futures_util::future::join_all;
use serde_json::json;

use self::what_if::Changes;
use crate::admin::cluster::views;
use crate::cli::client_error::to_failure;
use crate::cli::connection::Connection;
use crate::cli::output;

/// Recommend lease and retry settings from observed lock usage
///
/// Without KEY, lists the locks whose settings should change, and recommends retry settings with
/// the same maximum wait but fewer attempts, based on the last 1 to 2 hours. With KEY, shows that
/// lock's statistics for the last 15 to 30 minutes, with recommendations.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    connection: Connection,
    /// Name of the lock to analyse
    key: Option<String>,
    /// Analyse only locks whose names start with this prefix
    #[arg(
        long,
        default_value = "",
        hide_default_value = true,
        conflicts_with = "key"
    )]
    #[arg(help = "Analyse only the locks with this prefix", long_help)]
    prefix: String,
    /// Replay the recent acquires of KEY with other settings, such as `lease=3s,window=20s`
    ///
    /// `lease` and `window` (maximum wait) are times; a number without a unit is in ms. `retries`
    /// is the number of retries within the window, and `fifo` is true or false. With `window`,
    /// `retries` defaults to the minimum needed to wait that long. The replay grants locks by the
    /// same rules as the server.
    #[arg(long, value_name = "SETTINGS", requires = "key")]
    #[arg(help = "Replay KEY with other settings", long_help)]
    what_if: Option<Changes>,
    /// Show only the advice for this goal [default: all advice]
    #[arg(long, value_enum, conflicts_with = "what_if")]
    #[arg(help = "Show only the advice for this goal", long_help)]
    goal: Option<Goal>,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Goal {
    /// Use less quota (fewer retries) for the same waiting time; cannot be used with KEY
    Cost,
    /// Shorter waits and fewer failed acquires
    Latency,
    /// Fewer leases that expire while the holder is still working
    Safety,
}

/// Fetches the statistics of the locks under `prefix`, keeping only the advice for `goal`.
async fn locks_for(
    client: &Client,
    prefix: &str,
    goal: Option<Goal>,
) -> Result<LockStatistics, Failure> {
    let mut statistics = locks::ask(client, prefix).await?;
    for lock in &mut statistics.keys {
        // Not part of this command's JSON output.
        lock.failover = None;
        lock.advice
            .retain(|advice| goal.is_none() || goal == Goal::from_str(&advice.goal, false).ok());
    }
    Ok(statistics)
}

pub(crate) fn run(args: &Args) -> Result<ExitCode, Failure> {
    let client = args.connection.client_of_all()?;
    let runtime = single_threaded()?;
    runtime.block_on(check_nodes(&client))?;
    let (json, text) = match (&args.key, &args.what_if) {
        (Some(key), Some(changes)) => runtime.block_on(what_if::compare(&client, key, changes))?,
        (Some(_), None) if args.goal == Some(Goal::Cost) => {
            return Err(
                Failure::usage("--goal cost cannot be used with KEY: costs are tracked per retry setting, not per lock")
                    .hint("use --prefix instead of KEY"),
            );
        }
        (Some(key), None) => {
            let statistics = runtime.block_on(locks_for(&client, key, args.goal))?;
            let lock = locks::one(&statistics, key)?;
            (json!(lock), locks::describe(lock, statistics.since_ms))
        }
        (None, _) if matches!(args.goal, Some(Goal::Latency | Goal::Safety)) => {
            let statistics = runtime.block_on(locks_for(&client, &args.prefix, args.goal))?;
            (
                json!({"retries": [], "locks": statistics}),
                locks::table(&statistics),
            )
        }
        (None, _) => {
            let (costs, statistics) = runtime.block_on(async {
                let costs = client.cluster_retry_costs(&args.prefix);
                tokio::join!(costs, locks_for(&client, &args.prefix, args.goal))
            });
            let (costs, statistics) = (costs.map_err(to_failure)?.value, statistics?);
            if costs.complete == Some(false) {
                say!(
                    "warning: a node did not report its waits, so the advice on retries is incomplete"
                );
            }
            let mut text = retries::text(&costs.settings, costs.since_ms);
            if args.goal.is_none() {
                text = format!("{text}\n{}", locks::table(&statistics));
            }
            (
                json!({"retries": costs.settings, "locks": statistics}),
                text,
            )
        }
    };
    if args.json {
        output::line(&json.to_string())?;
    } else {
        output::write(&text)?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Fails if the nodes belong to different clusters.
async fn check_nodes(client: &Client) -> Result<(), Failure> {
    let views = views::query_all(client, false).await;
    views::mixed_clusters_error(&views).map_or(Ok(()), Err)
}

/// Queries every node, and warns about each failure. Fails only if no node responds.
async fn ask_all<T>(
    client: &Client,
    ask: impl AsyncFn(&Endpoint) -> Result<Response<T>, Error>,
) -> Result<Vec<T>, Failure> {
    let answers = (client.endpoints().iter()).map(|endpoint| ask(endpoint));
    let (known, failed): (Vec<_>, Vec<_>) =
        (join_all(answers).await.into_iter()).partition(Result::is_ok);
    let mut failed = failed.into_iter().filter_map(Result::err);
    if known.is_empty()
        && let Some(error) = failed.next()
    {
        return Err(to_failure(error));
    }
    for error in failed {
        say!("warning: a node did not respond, so the statistics are incomplete: {error}");
    }
    let known = known.into_iter().filter_map(Result::ok);
    Ok(known.map(|answer| answer.value).collect())
}
