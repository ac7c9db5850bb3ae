//! Reconstructs past events from the history, for `lock watch --since`.

use std::time::{Duration, SystemTime};

use evermind_client::{
    Client, EndReason, Error, EventType, HistoryQuery, HistoryRecord, LockEvent, Mode,
};
use evermind_process::say;
use humantime::parse_rfc3339;

use crate::cli::duration;
use crate::cli::progress::{self, NO_RESPONSE_YET};
use crate::lock::history::whole_seconds;

/// Returns the events of the `last` period with their wall-clock times, oldest first, and the
/// cursor of the events that follow them.
pub(super) async fn read(
    client: &Client,
    key: Option<&str>,
    prefix: &str,
    last: Duration,
) -> Result<(Vec<(SystemTime, LockEvent)>, String), Error> {
    let (mut records, mut cursor, mut since_ms) = (Vec::new(), None, 0);
    let mut complete = (0, String::new());
    loop {
        let query = HistoryQuery {
            identity: None,
            key,
            prefix,
            last: Some(last),
            outcome: None,
            failing: false,
            limit: Some(1_000),
            cursor: cursor.as_deref(),
        };
        let page = progress::wait_for(client, NO_RESPONSE_YET, client.history(&query));
        let page = page.await?.value;
        records.extend(page.records);
        // The period starts a little later for each page.
        since_ms = since_ms.max(page.cluster_ms.saturating_sub(duration::as_ms(last)));
        complete = complete.max((page.complete_since_ms, page.complete_since));
        cursor = page.cursor;
        if cursor.is_none() {
            if complete.0 > since_ms {
                let time = whole_seconds(&complete.1);
                say!("evermind: events before {time} may be missing: the history starts there");
            }
            return Ok((replay(&records, since_ms), page.event_cursor));
        }
    }
}

/// Returns the events of `records` from the cluster time `since_ms` on. Within one millisecond,
/// changes of the queue come first, and then each grant's events in the order of the tokens.
fn replay(records: &[HistoryRecord], since_ms: u64) -> Vec<(SystemTime, LockEvent)> {
    let mut all = Vec::new();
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

/// Returns the events that a record may have had, in order. The others have no time.
fn events(record: &HistoryRecord) -> [LockEvent; 5] {
    let event = |kind, cluster_ms, fencing_token, ticket| LockEvent {
        key: Some(record.key.clone()),
        owner: record.owner.clone(),
        mode: record.mode.clone(),
        fencing_token,
        ticket,
        cluster_ms,
        ..LockEvent::new(kind)
    };
    let (token, ticket) = (record.fencing_token, record.ticket);
    let mut downgraded = event(EventType::Downgraded, record.downgraded_ms, token, None);
    let mut ended = event(EventType::Released, record.ended_ms, token, None);
    match (token, &record.end) {
        (None, reason) => {
            (ended.kind, ended.ticket) = (EventType::WaitEnded, ticket);
            ended.reason.clone_from(reason);
        }
        (_, Some(EndReason::Expired)) => ended.kind = EventType::Expired,
        (_, Some(EndReason::ForceReleased)) => ended.kind = EventType::ForceReleased,
        _ => {}
    }
    if record.released_ms.is_none() {
        ended.outcome.clone_from(&record.outcome);
        ended.outcome_message.clone_from(&record.outcome_message);
    }
    let held = record.granted_ms.zip(record.ended_ms);
    ended.held_ms = held.map(|(from_ms, to_ms)| to_ms.saturating_sub(from_ms));
    if record.downgraded_ms.is_some() {
        (downgraded.mode.mode, ended.mode.mode) = (Some(Mode::Shared), Some(Mode::Shared));
    }
    [
        event(EventType::Queued, record.queued_ms, None, ticket),
        event(EventType::Granted, record.granted_ms, token, ticket),
        downgraded,
        ended,
        LockEvent {
            owner: None,
            ..event(EventType::DelayEnded, record.delay_ended_ms, token, None)
        },
    ]
}
