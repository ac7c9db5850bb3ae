//! `evermind lock history`: the recent grants and waits of a lock or a prefix.

use std::time::Duration;

use evermind_client::{Client, Error, HistoryPage, HistoryQuery, HistoryRecord};
use evermind_process::say;
use humantime::parse_duration;

use super::admin::{Scope, shown};
use crate::admin::identity::Found;
use crate::cli::output::Output;
use crate::cli::progress::{self, NO_RESPONSE_YET};
use crate::cli::shell;
use crate::cli::{duration, table};

/// List who held a lock and who waited for it: current requests, then the latest to end
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Name of the lock [default: all locks]
    key: Option<String>,
    /// List only locks whose names start with this prefix
    #[arg(long, default_value = "", hide_default_value = true)]
    #[arg(conflicts_with = "key")]
    prefix: String,
    /// Omit the grants and waits that ended longer ago than this, for example 10m
    #[arg(long, value_parser = parse_duration, value_name = "TIME")]
    since: Option<Duration>,
    /// Maximum number of records to list, up to 1000 [default: 100]
    #[arg(long)]
    limit: Option<u32>,
    /// Pagination cursor from the previous page
    #[arg(long)]
    cursor: Option<String>,
    #[command(flatten)]
    pub(super) scope: Scope,
}

pub(super) async fn list(client: &Client, args: &Args) -> Result<Found, Error> {
    let query = HistoryQuery {
        identity: args.scope.identity.as_deref(),
        key: args.key.as_deref(),
        prefix: &args.prefix,
        last: args.since,
        limit: args.limit,
        cursor: args.cursor.as_deref(),
    };
    let response = progress::wait_for(client, NO_RESPONSE_YET, client.history(&query)).await?;
    if let Some(cursor) = &response.value.cursor {
        say!(
            "hint: there are older records: repeat the command with --cursor {}",
            shell::quote(cursor)
        );
    }
    let page = response.value;
    let nothing = (page.records.is_empty() && page.cursor.is_none()).then_some("no records");
    let output = Output {
        text: text(&page, args.key.is_none()),
        json: response.body,
    };
    Ok(Found { output, nothing })
}

/// Removes the fraction of a second from an RFC 3339 time in UTC.
pub(super) fn whole_seconds(time: &str) -> String {
    (time.split_once('.')).map_or_else(|| time.to_owned(), |(whole, _)| format!("{whole}Z"))
}

fn text(page: &HistoryPage, has_keys: bool) -> String {
    let has_modes = page.records.iter().any(|record| mode(record).is_some());
    let span = |from_ms: Option<u64>, to_ms: Option<u64>| {
        let to_ms = to_ms.unwrap_or(page.cluster_ms);
        from_ms.map_or_else(
            || shown(None),
            |ms| duration::show(to_ms.saturating_sub(ms)),
        )
    };
    let row = |record: &HistoryRecord| {
        let ago = |ms| format!("{} ago", span(Some(ms), None));
        let ended = record.ended_ms.map_or_else(|| shown(None), ago);
        let mut row = vec![whole_seconds(&record.started_at), ended];
        row.extend(has_keys.then(|| record.key.clone()));
        row.extend([
            (record.fencing_token).map_or_else(|| shown(None), |token| token.to_string()),
            span(record.queued_ms, record.granted_ms.or(record.ended_ms)),
            span(record.granted_ms, record.ended_ms),
        ]);
        row.extend(has_modes.then(|| mode(record).unwrap_or_else(|| "exclusive".to_owned())));
        row.extend([state(record), shown(record.owner.as_deref())]);
        row
    };
    let mut header = vec!["STARTED", "ENDED"];
    header.extend(has_keys.then_some("KEY"));
    header.extend(["TOKEN", "WAITED", "HELD"]);
    header.extend(has_modes.then_some("MODE"));
    header.extend(["STATE", "OWNER"]);
    let rows: Vec<_> = page.records.iter().map(row).collect();
    format!(
        "{}\ncomplete since {}; grants and waits that began earlier may be missing\n",
        table::render(&header, &rows),
        whole_seconds(&page.complete_since)
    )
}

/// Describes the mode of a request, unless it was exclusive throughout.
fn mode(record: &HistoryRecord) -> Option<String> {
    match (record.share.permits, record.share.limit) {
        (Some(permits), Some(limit)) => Some(format!("{permits} of {limit} permits")),
        _ if record.downgraded_ms.is_some() => Some("downgraded".to_owned()),
        _ => record.share.mode.as_ref().map(ToString::to_string),
    }
}

fn state(record: &HistoryRecord) -> String {
    match (&record.end, record.fencing_token) {
        (None, Some(_)) => "holding".to_owned(),
        (None, None) => "waiting".to_owned(),
        (Some(end), Some(_)) => end.to_string(),
        (Some(end), None) => format!("not granted: {end}"),
    }
}
