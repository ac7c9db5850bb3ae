//! `evermind lock watch`: streams lock events.

mod past;

use std::process::ExitCode;
use std::time::{Duration, SystemTime};

use evermind_client::{Client, EventType, FreezeTarget, LockEvent, Watch};
use evermind_process::exit::Failure;
use evermind_process::say;
use humantime::{format_rfc3339_seconds, parse_duration};

use super::show::{end_reason, shown};
use crate::cli::admin_connection::AdminToken;
use crate::cli::client_error::to_failure;
use crate::cli::connection::Connection;
use crate::cli::{duration, output, progress};
use crate::freeze;

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Name of the lock [default: all locks]
    key: Option<String>,
    /// Watch only locks whose names start with this prefix
    #[arg(long, default_value = "", hide_default_value = true)]
    #[arg(conflicts_with = "key")]
    #[arg(help = "Watch only the locks with this prefix", long_help)]
    prefix: String,
    /// Event types to show. By default, lists the current holders, then shows all events except
    /// `extended` and `session_ended`
    #[arg(long, value_delimiter = ',', value_name = "TYPE,...")]
    #[arg(value_parser = ["granted", "released", "expired", "force_released", "queued", "wait_ended", "delay_ended", "downgraded", "limit_changed", "frozen", "unfrozen", "extended", "session_ended"])]
    #[arg(help = "Event types to show", long_help)]
    types: Vec<String>,
    /// List the current holders first, even with --types, and end the list with a `progress` line
    #[arg(long, conflicts_with = "all_tenants")]
    #[arg(help = "List the current holders first", long_help)]
    snapshot: bool,
    /// Resume after the event with this cursor, as printed by --json. The holders are then listed
    /// only if events were missed
    #[arg(long, value_name = "CURSOR")]
    #[arg(help = "Resume after the event with this cursor", long_help)]
    after: Option<String>,
    /// Start with the events of this period, for example 10m, instead of the current holders. Past
    /// events come from the history, which has no metadata, cursors, extends, limits, freezes or
    /// sessions
    #[arg(long, value_parser = parse_duration, value_name = "TIME")]
    #[arg(conflicts_with_all = ["snapshot", "after", "all_tenants"])]
    #[arg(help = "Start with past events, for example 10m", long_help)]
    since: Option<Duration>,
    /// Watch the locks of all tenants; authenticates with the admin token instead of an API key
    #[arg(long)]
    #[arg(help = "Watch all tenants; uses the admin token", long_help)]
    all_tenants: bool,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    admin: AdminToken,
    /// Print the server's events, one JSON object per line
    #[arg(long)]
    #[arg(help = "Print one JSON object per event", long_help)]
    json: bool,
}

impl Args {
    fn client(&self) -> Result<Client, Failure> {
        if self.all_tenants {
            return self.admin.client(&self.connection.nodes);
        }
        self.connection.client()
    }
}

pub(super) async fn run(args: &Args) -> Result<ExitCode, Failure> {
    let has_all_keys = args.key.is_none() && args.prefix.is_empty();
    if !has_all_keys && args.types.iter().any(|kind| kind == "session_ended") {
        return Err(
            Failure::usage("`session_ended` events name no lock").hint("omit KEY and --prefix")
        );
    }
    output::stream(print(args, &args.client()?)).await
}

async fn print(args: &Args, client: &Client) -> Result<(), Failure> {
    let mut watch = Watch {
        key: args.key.clone(),
        prefix: args.prefix.clone(),
        types: args.types.iter().cloned().map(EventType::from).collect(),
        snapshot: args.snapshot || (!args.all_tenants && args.types.is_empty()),
        after: args.after.clone(),
        is_operator: args.all_tenants,
    };
    if let Some(last) = args.since {
        let read = past::read(client, args.key.as_deref(), &args.prefix, last);
        let (events, cursor) = read.await.map_err(to_failure)?;
        watch.after = Some(cursor);
        for (time, event) in events {
            if watch.types.is_empty() || watch.types.contains(&event.kind) {
                output::line(&if args.json {
                    serde_json::to_string(&event).expect("an event is valid JSON")
                } else {
                    text(&event, time)
                })?;
            }
        }
    }
    let mut lists_freezes = watch.snapshot && watch.after.is_none() && !args.json;
    let mut events = client.watch(watch);
    loop {
        let event = progress::next_item(client, events.next()).await;
        let event = event.map_err(to_failure)?;
        // Only now that the stream has begun, so that the end of these freezes is not missed.
        if std::mem::take(&mut lists_freezes) {
            let key = args.key.as_deref().map(FreezeTarget::Key);
            let target = key.unwrap_or(freeze::under(&args.prefix));
            for current in freeze::covering(client, None, target).await {
                say!("evermind: {}", freeze::show::sentence(&current));
            }
        }
        if event.value.kind == EventType::Progress && !args.snapshot {
            continue;
        }
        if event.value.kind == EventType::Lagged {
            say!(
                "evermind: some events were missed: this command fell behind or was disconnected for too long"
            );
        }
        output::line(&if args.json {
            event.body
        } else {
            text(&event.value, SystemTime::now())
        })?;
    }
}

fn text(event: &LockEvent, time: SystemTime) -> String {
    let LockEvent {
        kind,
        identity,
        key,
        reason,
        owner,
        ..
    } = event;
    let time = format_rfc3339_seconds(time);
    if matches!(kind, EventType::Progress | EventType::Lagged) {
        return format!("{time}  {kind}");
    }
    if let Some(freeze) = &event.freeze {
        let tenant = identity.as_ref().map(|identity| format!("{identity}: "));
        let target = tenant.unwrap_or_default() + &freeze::show::label(freeze.target());
        let end = match (reason, freeze.expires_in_ms) {
            (Some(reason), _) => reason.to_string(),
            (None, Some(ms)) => format!("for {}", duration::show(ms)),
            (None, None) => "no expiry".to_owned(),
        };
        let (owner, why) = (shown(freeze.owner.as_deref()), &freeze.reason);
        return format!(
            "{time}  {kind:<14}  {target}  {owner} ({why})  {end}  {}",
            freeze.id
        );
    }
    let key = key.clone().unwrap_or_default();
    let lock = match identity {
        Some(identity) => format!("{identity}/{key}"),
        None => key,
    };
    let number = match (event.fencing_token, event.ticket) {
        (Some(token), _) => format!("token {token}"),
        (None, Some(ticket)) => format!("ticket {ticket}"),
        (None, None) => event
            .mode
            .limit
            .map_or_else(String::new, |n| format!("limit {n}")),
    };
    let reason = reason
        .as_ref()
        .map_or_else(String::new, |why| format!("  {}", end_reason(why)));
    let held = event
        .held_ms
        .map_or_else(String::new, |ms| format!("  held {ms} ms"));
    let outcome = match (&event.outcome, &event.outcome_message) {
        (Some(outcome), Some(message)) => format!("  {outcome}: {message}"),
        (Some(outcome), None) => format!("  {outcome}"),
        (None, _) => String::new(),
    };
    let owner = shown(owner.as_deref());
    format!("{time}  {kind:<14}  {lock}  {number}  {owner}{reason}{held}{outcome}")
}
