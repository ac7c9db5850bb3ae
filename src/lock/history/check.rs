//! `evermind lock history KEY --check TIME`: a monitoring check for a periodic job.

use std::process::ExitCode;
use std::time::Duration;

use evermind_client::{Client, Error, HistoryPage, HistoryQuery, HistoryRecord, JobOutcome};
use evermind_process::exit::Failure;
use humantime::parse_rfc3339;

use super::listing::{age, whole_seconds};
use crate::admin::identity::Found;
use crate::cli::output::Output;
use crate::cli::progress::{self, NO_RESPONSE_YET};
use crate::cli::{duration, shell};
use crate::lock::admin::Scope;

pub(super) fn run(
    scope: &Scope,
    key: &str,
    within: Duration,
    failure: impl FnOnce(Error) -> Failure,
) -> Result<ExitCode, Failure> {
    let query = HistoryQuery {
        identity: scope.identity.as_deref(),
        key: Some(key),
        outcome: Some(&JobOutcome::Success),
        ..HistoryQuery::default()
    };
    let mut missed = None;
    let read = async |client: &Client| {
        let response = progress::wait_for(client, NO_RESPONSE_YET, client.history(&query)).await?;
        let verdict = judge(&response.value, key, within);
        missed = verdict.clone().err();
        Ok(Found {
            nothing: response.value.records.is_empty().then_some("no success"),
            output: Output {
                text: verdict.unwrap_or_default(),
                json: response.body,
            },
        })
    };
    let code = scope.run(read, failure)?;
    let hint = format!(
        "`evermind lock history {}` lists the runs",
        shell::quote(key)
    );
    missed.map_or(Ok(code), |message| Err(Failure::new(message).hint(hint)))
}

/// Describes the latest of a page of successes. Fails unless it is at most `within` old.
fn judge(page: &HistoryPage, key: &str, within: Duration) -> Result<String, String> {
    let show = |time| duration::show(duration::as_ms(time));
    let latest = page
        .records
        .iter()
        .filter(|record| time_ahead(page, record).is_none_or(|ahead| ahead <= within))
        .filter_map(|record| age(page, record))
        .min();
    let reason = match latest {
        Some(age) if age <= within => return Ok(format!("{key:?} succeeded {} ago\n", show(age))),
        Some(age) => format!("the last success was {} ago", show(age)),
        None if page.records.is_empty() => "no success is recorded".to_owned(),
        None => "its successes are dated in the future (check the clocks)".to_owned(),
    };
    Err(format!(
        "{key:?} has not succeeded within {}: {reason}, and the history is complete since {}",
        show(within),
        whole_seconds(&page.complete_since)
    ))
}

/// Returns how far in the future a run is dated. A success from a wrong clock would otherwise pass
/// the check until its date.
fn time_ahead(page: &HistoryPage, record: &HistoryRecord) -> Option<Duration> {
    let now = parse_rfc3339(page.now.as_ref()?).ok()?;
    let finished = parse_rfc3339(record.finished_at()?).ok()?;
    finished.duration_since(now).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_success_from_a_wrong_clock_does_not_count() {
        let passes = |date: &str| {
            let page = HistoryPage {
                records: vec![HistoryRecord {
                    ended_at: Some(date.to_owned()),
                    ..HistoryRecord::default()
                }],
                now: Some("2027-01-01T00:00:00Z".to_owned()),
                ..HistoryPage::default()
            };
            judge(&page, "k", Duration::from_hours(25)).is_ok()
        };
        assert!(passes("2027-01-01T00:00:05Z"));
        assert!(!passes("2028-01-01T00:00:00Z"));
    }

    #[test]
    fn the_date_of_the_release_decides() {
        // No cluster time has passed, as after an outage. The lock stayed taken for 23 h.
        let page = HistoryPage {
            records: vec![HistoryRecord {
                released_at: Some("2027-01-01T02:00:00.5Z".to_owned()),
                ended_at: Some("2027-01-02T01:00:00Z".to_owned()),
                ..HistoryRecord::default()
            }],
            now: Some("2027-01-02T04:00:00Z".to_owned()),
            ..HistoryPage::default()
        };
        assert!(judge(&page, "k", Duration::from_hours(26)).is_ok());
        assert!(judge(&page, "k", Duration::from_hours(25)).is_err());
        assert!(judge(&HistoryPage::default(), "k", Duration::MAX).is_err());
    }
}
