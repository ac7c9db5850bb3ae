//! Finds out what has become of a saved grant that the cluster does not have.

use evermind_client::{Client, Code, EndReason, Error, HistoryQuery, HistoryRecord, JobOutcome};
use evermind_process::exit::Failure;

use super::{READ_TIMEOUT, SavedGrant, keys};

/// The most records that the history returns on one page.
const PAGE_MAX: u32 = 1000;

pub(in crate::lock) struct End {
    /// A sentence that says how the grant has ended.
    pub(in crate::lock) why: String,
    /// True if the history shows that the holder has released the grant with a success.
    pub(in crate::lock) has_succeeded: bool,
}

impl SavedGrant {
    /// Explains the `refusal` of a request for this grant. Fails if `client` uses another tenant or
    /// cluster, because the grant may then still be held.
    pub(in crate::lock) async fn end(
        &self,
        client: &Client,
        refusal: &Error,
    ) -> Result<End, Failure> {
        let keys = keys(&self.grant.config).join(", ");
        let is_own = self.origin.check(client, &keys).await?;
        let record = tokio::time::timeout(READ_TIMEOUT, self.record(client)).await;
        let record = record.ok().flatten();
        let how = match (record.as_ref().and_then(describe), refusal) {
            (Some(how), _) => format!(": {how}"),
            (None, Error::Refused(problem)) if problem.code == Code::ForceReleased => {
                format!(": {}", problem.message)
            }
            (None, _) if is_own => String::new(),
            (None, _) => ", or belongs to another tenant or cluster".to_owned(),
        };
        Ok(End {
            why: format!("the grant of {keys} has ended{how}"),
            has_succeeded: record
                .is_some_and(|it| was_released(&it) && it.outcome == Some(JobOutcome::Success)),
        })
    }

    /// Returns `None` if the history has dropped the record, or the API key cannot read it.
    async fn record(&self, client: &Client) -> Option<HistoryRecord> {
        let token = Some(self.grant.fencing_token);
        let mut cursor = None;
        loop {
            let query = HistoryQuery {
                key: Some(&self.grant.config.key),
                limit: Some(PAGE_MAX),
                cursor: cursor.as_deref(),
                ..HistoryQuery::default()
            };
            let page = client.history(&query).await.ok()?.value;
            let found = (page.records.into_iter()).find(|record| record.fencing_token == token);
            if found.is_some() {
                return found;
            }
            cursor = Some(page.cursor?);
        }
    }
}

/// A release with `after` has a time of its own, and the record ends later.
fn was_released(record: &HistoryRecord) -> bool {
    record.released_ms.is_some() || record.end == Some(EndReason::Released)
}

fn describe(record: &HistoryRecord) -> Option<String> {
    if was_released(record) {
        return Some(match &record.outcome {
            Some(outcome) => format!("it was released with the outcome {}", outcome.as_str()),
            None => "it was released without an outcome".to_owned(),
        });
    }
    if let Some(forced) = &record.forced {
        return Some(format!("it was force-released {forced}"));
    }
    (record.end == Some(EndReason::Expired)).then(|| "its lease has expired".to_owned())
}
