//! Formats a page of the lock history, which has one record for each grant or wait. The page also
//! lists *freezes*: periods in which an operator has suspended the grants of some locks.

use std::time::Duration;

use evermind_client::{EndReason, HistoryFreeze, HistoryPage, HistoryRecord};
use humantime::parse_rfc3339;

use crate::cli::lock_text::{end_reason, shown};
use crate::cli::{duration, table};

/// Removes the fraction of a second from an RFC 3339 time in UTC.
pub(in crate::lock) fn whole_seconds(time: &str) -> String {
    (time.split_once('.')).map_or_else(|| time.to_owned(), |(whole, _)| format!("{whole}Z"))
}

/// Returns the time since a request finished, or `None` if it has not. The clock that measures
/// leases (*cluster time*) stands still during an outage, so this uses the cluster's wall clock.
pub(super) fn age(page: &HistoryPage, record: &HistoryRecord) -> Option<Duration> {
    time_since(page, record.finished_at()?)
}

fn time_since(page: &HistoryPage, date: &str) -> Option<Duration> {
    let now = parse_rfc3339(page.now.as_ref()?).ok()?;
    let finished = parse_rfc3339(date).ok()?;
    Some(now.duration_since(finished).unwrap_or_default())
}

fn ago(page: &HistoryPage, date: Option<&str>) -> String {
    let age_ms = date
        .and_then(|date| time_since(page, date))
        .map(duration::as_ms);
    age_ms.map_or_else(|| shown(None), |ms| format!("{} ago", duration::show(ms)))
}

/// Formats the records as a table. An optional column appears only if a record needs it. REFUSED
/// counts the acquires that were refused during a grant. ADMITTED BY names the caller that let a
/// request pass a freeze. API KEY appears if the records have several. `has_keys` adds the column KEY.
pub(super) fn text(page: &HistoryPage, has_keys: bool) -> String {
    let has_modes = page.records.iter().any(|record| mode(record).is_some());
    let has_outcomes = page.records.iter().any(|record| outcome(record).is_some());
    let mut api_keys = page
        .records
        .iter()
        .filter_map(|record| record.api_key.as_ref());
    let has_api_keys = (api_keys.next()).is_some_and(|first| api_keys.any(|key| key != first));
    let has_refusals = page.records.iter().any(|record| record.refused.is_some());
    let has_admissions = page
        .records
        .iter()
        .any(|record| record.admitted_by.is_some());
    let span = |from_ms: Option<u64>, to_ms: Option<u64>| {
        let to_ms = to_ms.unwrap_or(page.cluster_ms);
        from_ms.map_or_else(
            || shown(None),
            |ms| duration::show(to_ms.saturating_sub(ms)),
        )
    };
    let row = |record: &HistoryRecord| {
        let ended = ago(
            page,
            record.released_at.as_deref().or(record.ended_at.as_deref()),
        );
        let mut row = vec![whole_seconds(&record.started_at), ended];
        row.extend(has_keys.then(|| record.key.clone()));
        row.extend([
            (record.fencing_token).map_or_else(|| shown(None), |token| token.to_string()),
            span(record.queued_ms, record.granted_ms.or(record.ended_ms)),
            span(record.granted_ms, record.released_ms.or(record.ended_ms)),
        ]);
        row.extend(has_modes.then(|| mode(record).unwrap_or_else(|| "exclusive".to_owned())));
        row.extend(has_refusals.then(|| record.refused.unwrap_or(0).to_string()));
        row.extend([state(record), shown(record.owner.as_deref())]);
        row.extend(has_api_keys.then(|| shown(record.api_key.as_deref())));
        row.extend(has_admissions.then(|| shown(record.admitted_by.as_deref())));
        row.extend(has_outcomes.then(|| shown(outcome(record).as_deref())));
        row
    };
    let mut header = vec!["STARTED", "ENDED"];
    header.extend(has_keys.then_some("KEY"));
    header.extend(["TOKEN", "WAITED", "HELD"]);
    header.extend(has_modes.then_some("MODE"));
    header.extend(has_refusals.then_some("REFUSED"));
    header.extend(["STATE", "OWNER"]);
    header.extend(has_api_keys.then_some("API KEY"));
    header.extend(has_admissions.then_some("ADMITTED BY"));
    header.extend(has_outcomes.then_some("OUTCOME"));
    let rows: Vec<_> = page.records.iter().map(row).collect();
    format!(
        "{}\n{}complete since {}; grants and waits that began earlier may be missing\n",
        table::render(&header, &rows),
        freezes(page),
        whole_seconds(&page.complete_since)
    )
}

/// Formats the table of freezes and an empty line, or nothing if there is no freeze.
fn freezes(page: &HistoryPage) -> String {
    if page.freezes.is_empty() {
        return String::new();
    }
    let row = |freeze: &HistoryFreeze| {
        vec![
            whole_seconds(&freeze.started_at),
            ago(page, freeze.ended_at.as_deref()),
            freeze.id.clone(),
            freeze.target().to_string(),
            shown(freeze.owner.as_deref()),
            freeze.reason.clone(),
        ]
    };
    let rows: Vec<_> = page.freezes.iter().map(row).collect();
    let header = ["FROZEN", "ENDED", "FREEZE", "TARGET", "OWNER", "REASON"];
    table::render(&header, &rows) + "\n"
}

/// Describes the mode of a request, unless it was exclusive throughout.
fn mode(record: &HistoryRecord) -> Option<String> {
    match (record.mode.permits, record.mode.limit) {
        (Some(permits), Some(limit)) => Some(format!("{permits} of {limit} permits")),
        _ if record.downgraded_ms.is_some() => Some("downgraded".to_owned()),
        _ => record.mode.mode.as_ref().map(ToString::to_string),
    }
}

fn state(record: &HistoryRecord) -> String {
    match (&record.end, record.fencing_token) {
        (None, Some(_)) if record.released_ms.is_some() => "cooling down".to_owned(),
        (None, Some(_)) => "holding".to_owned(),
        (None, None) => "waiting".to_owned(),
        (Some(EndReason::Released), Some(_)) => "released".to_owned(),
        (Some(end), _) => end_reason(end),
    }
}

/// Describes the outcome that the holder reported, and the cause of a forced release.
fn outcome(record: &HistoryRecord) -> Option<String> {
    let message = record.outcome_message.as_ref();
    let message = message.map_or_default(|message| format!(": {message}"));
    let reported = (record.outcome.iter()).map(|outcome| format!("{outcome}{message}"));
    let forced = (record.forced.iter()).map(|forced| format!("force-released {forced}"));
    reported
        .chain(forced)
        .reduce(|all, next| format!("{all}; {next}"))
}
