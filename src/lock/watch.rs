//! `evermind lock watch`: streams lock events.

use std::process::ExitCode;
use std::time::{Duration, SystemTime};

use evermind_client::{
    Client, EndReason, Error, EventType, Freeze, FreezeTarget, HistoryFreeze, HistoryQuery,
    HistoryRecord, LockEvent, Mode, Watch,
};
use evermind_process::duration::parse_duration;
use evermind_process::exit::Failure;
use evermind_process::say;
use humantime::{format_rfc3339_seconds, parse_rfc3339};

use super::history::whole_seconds;
use crate::cli::admin_connection::AdminToken;
use crate::cli::client_error::to_failure;
use crate::cli::connection::Connection;
use crate::cli::lock_text::{end_reason, shown};
use crate::cli::progress::{self, NO_RESPONSE_YET};
use crate::cli::{duration, freezes, output};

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
    /// `extended` and `session_ended`. `finished` reports an outcome while the lock stays taken.
    /// `progress` marks the start of the live events, and has a cursor
    #[arg(long, value_delimiter = ',', value_name = "TYPE,...")]
    #[arg(value_parser = ["granted", "released", "finished", "expired", "force_released", "queued", "wait_ended", "delay_ended", "downgraded", "limit_changed", "frozen", "unfrozen", "extended", "session_ended", "progress"])]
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
    /// events have no cursor, and omit extends, limits, sessions, the expiry of freezes,
    /// and the metadata of requests that got no lock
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
        let read = read(client, args.key.as_deref(), &args.prefix, last);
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
    let shows_progress = args.snapshot || watch.types.contains(&EventType::Progress);
    let mut events = client.watch(watch);
    loop {
        let event = progress::next_item(client, events.next()).await;
        let event = event.map_err(to_failure)?;
        // Only now that the stream has begun, so that the end of these freezes is not missed.
        if std::mem::take(&mut lists_freezes) {
            let key = args.key.as_deref().map(FreezeTarget::Key);
            let target = key.unwrap_or(freezes::under(&args.prefix));
            for current in freezes::covering(client, None, target).await {
                say!("evermind: {}", freezes::sentence(&current));
            }
        }
        if event.value.kind == EventType::Progress && !shows_progress {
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
        let target = tenant.unwrap_or_default() + &freezes::label(freeze.target());
        let end = match (reason, freeze.expires_in_ms) {
            (Some(reason), _) => reason.to_string(),
            (None, Some(ms)) => format!("for {}", duration::show(ms)),
            (None, None) => shown(freeze.no_expiry.then_some("no expiry")),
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
    let forced = event.forced.as_ref();
    let forced = forced.map_or_default(|forced| format!("  {forced}"));
    let owner = shown(owner.as_deref());
    format!("{time}  {kind:<14}  {lock}  {number}  {owner}{reason}{held}{outcome}{forced}")
}

/// Returns the events of the `last` period with their wall-clock times, oldest first, and the
/// cursor of the events that follow them.
async fn read(
    client: &Client,
    key: Option<&str>,
    prefix: &str,
    last: Duration,
) -> Result<(Vec<(SystemTime, LockEvent)>, String), Error> {
    let (mut records, mut cursor, mut since_ms) = (Vec::new(), None, 0);
    let (mut freezes, mut complete) = (Vec::new(), (0, String::new()));
    loop {
        let query = HistoryQuery {
            identity: None,
            key,
            prefix,
            last: Some(last),
            outcome: None,
            failing: false,
            search: None,
            events: &[],
            limit: Some(1_000),
            cursor: cursor.as_deref(),
        };
        let page = progress::wait_for(client, NO_RESPONSE_YET, client.history(&query));
        let page = page.await?.value;
        records.extend(page.records);
        freezes.extend(page.freezes);
        // The period starts a little later for each page.
        since_ms = since_ms.max(page.cluster_ms.saturating_sub(duration::as_ms(last)));
        complete = complete.max((page.complete_since_ms, page.complete_since));
        cursor = page.cursor;
        if cursor.is_none() {
            if complete.0 > since_ms {
                let time = whole_seconds(&complete.1);
                say!("evermind: events before {time} may be missing: the history starts there");
            }
            return Ok((replay(&records, &freezes, since_ms), page.event_cursor));
        }
    }
}

/// Returns the events of a history from the cluster time `since_ms` on. Within one millisecond,
/// freezes come first, then changes of the queue, and then each grant's events in the order of the
/// tokens.
fn replay(
    records: &[HistoryRecord],
    freezes: &[HistoryFreeze],
    since_ms: u64,
) -> Vec<(SystemTime, LockEvent)> {
    let mut all: Vec<_> = freezes.iter().flat_map(freeze_events).collect();
    all.retain(|(_, event)| event.cluster_ms >= Some(since_ms));
    for record in records {
        let started = parse_rfc3339(&record.started_at).unwrap_or(SystemTime::UNIX_EPOCH);
        for event in events(record) {
            if let Some(ms) = event.cluster_ms.filter(|ms| *ms >= since_ms) {
                let later = Duration::from_millis(ms.saturating_sub(record.started_ms()));
                let ended = record
                    .ended_at
                    .as_ref()
                    .filter(|_| record.ended_ms == Some(ms));
                let ended = ended.and_then(|time| parse_rfc3339(time).ok());
                all.push((
                    ended.or(started.checked_add(later)).unwrap_or(started),
                    event,
                ));
            }
        }
    }
    // The sort is stable, so the events of one record stay in order.
    all.sort_by_key(|(_, event)| {
        let ticket = event.ticket.filter(|_| event.fencing_token.is_none());
        (event.cluster_ms, event.fencing_token, ticket)
    });
    all
}

/// Returns the start of a freeze, and its end if it has ended, with their wall-clock times.
fn freeze_events(freeze: &HistoryFreeze) -> impl Iterator<Item = (SystemTime, LockEvent)> {
    let start = (EventType::Frozen, (freeze.started_ms, &freeze.started_at));
    let end = freeze.ended_ms.zip(freeze.ended_at.as_ref());
    let end = end.map(|end| (EventType::Unfrozen, end));
    std::iter::once(start).chain(end).map(|(kind, (ms, date))| {
        let event = LockEvent {
            freeze: Some(Freeze {
                id: freeze.id.clone(),
                key: freeze.key.clone(),
                prefix: freeze.prefix.clone(),
                reason: freeze.reason.clone(),
                owner: freeze.owner.clone(),
                frozen_for_ms: ms.saturating_sub(freeze.started_ms),
                expires_in_ms: None,
                no_expiry: false,
            }),
            cluster_ms: Some(ms),
            ..LockEvent::new(kind)
        };
        (parse_rfc3339(date).unwrap_or(SystemTime::UNIX_EPOCH), event)
    })
}

/// Returns the events that a record may have had, in order. The others have no time.
fn events(record: &HistoryRecord) -> [LockEvent; 6] {
    let event = |kind, cluster_ms, fencing_token, ticket| LockEvent {
        key: Some(record.key.clone()),
        owner: record.owner.clone(),
        metadata: record.metadata.clone(),
        mode: record.mode.clone(),
        fencing_token,
        ticket,
        cluster_ms,
        ..LockEvent::new(kind)
    };
    let (token, ticket) = (record.fencing_token, record.ticket);
    let since = |from_ms: Option<u64>, to_ms: Option<u64>| Some(to_ms?.saturating_sub(from_ms?));
    let mut granted = event(EventType::Granted, record.granted_ms, token, ticket);
    granted.waited_ms = since(record.queued_ms, record.granted_ms);
    let finished_ms = record.stage_failed_ms.or(record.released_ms);
    let finished_ms = finished_ms.filter(|_| record.outcome.is_some());
    let mut finished = event(EventType::Finished, finished_ms, token, None);
    finished.held_ms = since(record.granted_ms, finished_ms);
    let mut downgraded = event(EventType::Downgraded, record.downgraded_ms, token, None);
    let mut ended = event(EventType::Released, record.ended_ms, token, None);
    match (token, &record.end) {
        (None, reason) => {
            (ended.kind, ended.ticket) = (EventType::WaitEnded, ticket);
            ended.reason.clone_from(reason);
            ended.waited_ms = since(record.queued_ms, record.ended_ms);
        }
        (_, Some(EndReason::Expired)) => ended.kind = EventType::Expired,
        (_, Some(EndReason::ForceReleased)) => ended.kind = EventType::ForceReleased,
        _ => {}
    }
    let report = if finished_ms.is_some() {
        &mut finished
    } else {
        &mut ended
    };
    report.outcome.clone_from(&record.outcome);
    report.outcome_message.clone_from(&record.outcome_message);
    ended.forced.clone_from(&record.forced);
    ended.held_ms = since(record.granted_ms, record.ended_ms);
    if record.downgraded_ms.is_some() {
        (downgraded.mode.mode, ended.mode.mode) = (Some(Mode::Shared), Some(Mode::Shared));
    }
    [
        event(EventType::Queued, record.queued_ms, None, ticket),
        granted,
        downgraded,
        finished,
        ended,
        LockEvent {
            owner: None,
            metadata: None,
            ..event(EventType::DelayEnded, record.delay_ended_ms, token, None)
        },
    ]
}
