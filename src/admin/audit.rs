//! `evermind audit`: prints the audit log.

use std::process::ExitCode;
use std::time::Duration;

use evermind_client::{AuditEvent, Client};
use evermind_process::exit::Failure;
use evermind_process::runtime::single_threaded;
use evermind_process::say;
use serde_json::Value;

use crate::cli::admin_connection::AdminConnection;
use crate::cli::client_error::to_failure;
use crate::cli::output;
use crate::cli::progress::{self, NO_RESPONSE_YET};

/// The pause between two requests of `--follow`, and so the longest delay of a new event.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Show the audit log of administrative changes
///
/// Each event is logged before the change is made, and its outcome is added afterwards. The outcome
/// `unknown` means that the connection or the node failed, and the change may have taken effect.
/// The cluster keeps the last 65,536 events; `evermind serve --audit-log` also writes them to a
/// file.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Maximum number of events to show; with --follow, per request
    #[arg(long, short = 'n', value_name = "N", default_value_t = 100)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=1000))]
    #[arg(help = "Number of events to show", long_help)]
    page_size: u16,
    /// Show only events after this event id [default: the latest events]
    #[arg(long, value_name = "ID")]
    #[arg(help = "Show only the events after this id", long_help)]
    after: Option<u64>,
    /// Show only events with each of these words in some field, ignoring case, for example a tenant
    /// or `failed`
    #[arg(long, value_name = "WORDS", conflicts_with = "follow")]
    #[arg(help = "Search all events", long_help)]
    search: Option<String>,
    /// Pagination cursor from the previous page, for older events
    #[arg(long, conflicts_with_all = ["after", "follow"])]
    #[arg(help = "Pagination cursor from the previous page", long_help)]
    cursor: Option<String>,
    /// Keep printing new events until interrupted, also through an outage
    #[arg(long, short)]
    #[arg(help = "Keep printing new events", long_help)]
    follow: bool,
    #[command(flatten)]
    connection: AdminConnection,
    /// Print one JSON object per event
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(args: &Args) -> Result<ExitCode, Failure> {
    let client = args.connection.client()?;
    single_threaded()?.block_on(output::stream(show(args, &client)))
}

async fn show(args: &Args, client: &Client) -> Result<(), Failure> {
    let mut after = args.after;
    // An event without an outcome is delayed by one poll, in case the outcome arrives.
    let mut pending = None;
    loop {
        let (search, cursor) = (args.search.as_deref(), args.cursor.as_deref());
        let reading = client.search_audit(search, after, cursor, args.page_size);
        let page = match progress::wait_for(client, NO_RESPONSE_YET, reading).await {
            Err(error) if args.follow && error.is_temporary() => {
                say!("evermind: retrying: {error}");
                tokio::time::sleep(POLL_INTERVAL).await;
                continue;
            }
            page => page.map_err(to_failure)?,
        };
        let bodies: Value =
            serde_json::from_str(&page.body).expect("the client has validated the JSON");
        for (position, event) in page.value.events.iter().enumerate() {
            if args.follow && event.outcome.is_none() && pending != Some(event.id) {
                pending = Some(event.id);
                after = Some(event.id - 1);
                break;
            }
            if args.json {
                output::line(&bodies["events"][position].to_string())?;
            } else {
                output::line(&line(event))?;
            }
            after = Some(event.id);
        }
        if !args.follow {
            if let Some(cursor) = page.value.cursor {
                say!("hint: for older events, repeat the command with --cursor {cursor}");
            }
            return Ok(());
        }
        after = after.or(Some(0));
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn line(event: &AuditEvent) -> String {
    let AuditEvent {
        time,
        by,
        address,
        action,
        details,
        ..
    } = event;
    let time = time.as_deref().unwrap_or("-");
    let outcome = event.outcome.as_deref().unwrap_or("unknown");
    let details = if details.is_empty() { "-" } else { details };
    let at = if address.is_empty() { "" } else { "@" };
    format!("{time}  {by}{at}{address}  {action}  {details}  {outcome}")
}
