//! `evermind lock list`: the held locks.

use evermind_client::{Client, Error, LockQueue, LocksPage, LocksQuery};

use crate::cli::output::Output;
use crate::cli::progress::{self, NO_RESPONSE_YET};
use crate::cli::tenant::{Found, Scope};
use crate::cli::{freezes, lock_text, table};

/// List held locks, and the freezes
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// List only locks whose names start with this prefix
    #[arg(long, default_value = "", hide_default_value = true)]
    #[arg(help = "List only the locks with this prefix", long_help)]
    prefix: String,
    /// List only locks with each of these words in their name, or in the owner or a metadata value
    /// of a holder or a waiter, ignoring case; also finds queues without a holder
    #[arg(long, value_name = "WORDS")]
    #[arg(help = "Search names, owners and metadata", long_help)]
    search: Option<String>,
    /// List only locks that are in their lock delay, cooling down, or broken and still closed
    #[arg(long)]
    #[arg(help = "List only closed locks without a working holder", long_help)]
    closed: bool,
    /// Pagination cursor from the previous page
    #[arg(long)]
    cursor: Option<String>,
    /// Maximum number of locks to list
    #[arg(long, value_name = "N")]
    page_size: Option<u32>,
    /// Allow a stale read from the node's local state; omits the freezes
    #[arg(long)]
    #[arg(help = "Allow a stale read; omits the freezes", long_help)]
    stale: bool,
    #[command(flatten)]
    pub(super) scope: Scope,
}

pub(super) async fn held(client: &Client, args: &Args) -> Result<Found, Error> {
    let (tenant, cursor) = (args.scope.tenant.as_deref(), args.cursor.as_deref());
    let query = LocksQuery {
        identity: tenant,
        prefix: &args.prefix,
        search: args.search.as_deref(),
        closed: args.closed,
        waiters: args.search.is_some(),
        cursor,
        limit: args.page_size,
        stale: args.stale,
    };
    let response = progress::wait_for(client, NO_RESPONSE_YET, client.search_locks(&query)).await?;
    let page = response.value;
    let mut freezes = Vec::new();
    if cursor.is_none() && !args.stale && !args.scope.json {
        freezes = freezes::covering(client, tenant, freezes::under(&args.prefix)).await;
    }
    let is_empty = page.locks.is_empty() && page.queues.is_empty() && freezes.is_empty();
    let nothing = (is_empty && page.cursor.is_none()).then_some("no locks");
    let output = Output {
        json: response.body,
        text: lock_text::table(&page.locks)
            + &queues(&page)
            + &freezes::section("Freezes", &freezes),
    };
    Ok(Found {
        output,
        nothing,
        cursor: page.cursor,
    })
}

/// Formats the queues of a page after an empty line, or nothing if it has none.
fn queues(page: &LocksPage) -> String {
    if page.queues.is_empty() {
        return String::new();
    }
    let row = |queue: &LockQueue| {
        let first = queue
            .waiters
            .first()
            .and_then(|first| first.owner.as_deref());
        vec![
            queue.key.clone(),
            queue.waiting.to_string(),
            lock_text::shown(first),
        ]
    };
    let rows: Vec<_> = page.queues.iter().map(row).collect();
    format!("\n{}", table::render(&["QUEUE", "WAITING", "FIRST"], &rows))
}
