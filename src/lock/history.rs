//! `evermind lock history`: the recent grants and waits of a lock or a prefix.

mod check;
mod listing;

use std::process::ExitCode;
use std::time::Duration;

use evermind_client::{Client, Error, HistoryQuery};
use evermind_process::duration::parse_duration;
use evermind_process::exit::Failure;
use evermind_process::say;

pub(super) use self::listing::whole_seconds;
use crate::cli::output::Output;
use crate::cli::progress::{self, NO_RESPONSE_YET};
use crate::cli::tenant::{Found, Scope};

/// The events of `--problems`.
const PROBLEMS: &[&str] = &["failure", "expired", "force_released", "wait_ended"];

/// List who held a lock and who waited for it, latest first
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Name of the lock [default: all locks]
    key: Option<String>,
    /// List only locks whose names start with this prefix
    #[arg(long, default_value = "", hide_default_value = true)]
    #[arg(conflicts_with = "key")]
    #[arg(help = "List only the locks with this prefix", long_help)]
    prefix: String,
    /// Omit the grants and waits that ended longer ago than this, for example 10m
    #[arg(long, value_parser = parse_duration, value_name = "TIME")]
    #[arg(help = "Omit older records, for example 10m", long_help)]
    since: Option<Duration>,
    /// List only the locks whose last finished run failed, each with the record of that run
    #[arg(long)]
    #[arg(help = "List only the locks whose last run failed", long_help)]
    failed: bool,
    /// List only the runs that failed, expired or were broken, and the waits that ended without the
    /// lock, even if a later run succeeded
    #[arg(long, conflicts_with = "failed")]
    #[arg(help = "List only failed runs and failed waits", long_help)]
    problems: bool,
    /// List only records with each of these words in their lock name, owner, metadata values or
    /// outcome message, ignoring case
    #[arg(long, value_name = "WORDS")]
    #[arg(help = "Search names, owners, metadata and messages", long_help)]
    search: Option<String>,
    /// Exit with 0 only if a run succeeded within this time, for example 25h, and otherwise with 1;
    /// at most 90d
    #[arg(long, value_parser = check::parse_time, value_name = "TIME", requires = "key")]
    #[arg(conflicts_with_all = ["prefix", "since", "failed", "problems", "search", "page_size", "cursor"])]
    #[arg(help = "Fail unless a run succeeded within this time", long_help)]
    check: Option<Duration>,
    /// Maximum number of records to list, up to 1000 [default: 100]
    #[arg(long, value_name = "N")]
    #[arg(help = "Number of records to list [default: 100]", long_help)]
    page_size: Option<u32>,
    /// Pagination cursor from the previous page
    #[arg(long)]
    cursor: Option<String>,
    #[command(flatten)]
    scope: Scope,
}

/// Runs the command. `failure` converts its errors.
pub(super) fn run(
    args: &Args,
    failure: impl FnOnce(Error) -> Failure,
) -> Result<ExitCode, Failure> {
    match (&args.key, args.check) {
        (Some(key), Some(within)) => check::run(&args.scope, key, within, failure),
        _ => args
            .scope
            .run(async |client: &Client| list(client, args).await, failure),
    }
}

async fn list(client: &Client, args: &Args) -> Result<Found, Error> {
    let query = HistoryQuery {
        identity: args.scope.tenant.as_deref(),
        key: args.key.as_deref(),
        prefix: &args.prefix,
        last: args.since,
        outcome: None,
        failing: args.failed,
        search: args.search.as_deref(),
        events: if args.problems { PROBLEMS } else { &[] },
        limit: args.page_size,
        cursor: args.cursor.as_deref(),
    };
    let response = progress::wait_for(client, NO_RESPONSE_YET, client.history(&query)).await?;
    let mut page = response.value;
    if args.failed {
        // A freeze explains a wait, but no failure.
        page.freezes.clear();
    }
    let nothing = if args.failed {
        "no failed runs"
    } else if args.problems || args.search.is_some() {
        "no matching records"
    } else {
        "no records"
    };
    let nothing = (page.records.is_empty() && page.cursor.is_none()).then_some(nothing);
    if nothing.is_some() && args.key.as_deref().is_some_and(|key| key.ends_with('/')) {
        say!("hint: KEY names one lock; for every lock under a prefix, pass --prefix instead");
    }
    let output = Output {
        text: listing::text(&page, args.key.is_none()),
        json: response.body,
    };
    Ok(Found {
        output,
        nothing,
        cursor: page.cursor,
    })
}
