//! Reads the recent grants and waits of locks.

use std::time::Duration;

use evermind_protocol::{HistoryPage, JobOutcome};

use crate::client::{Client, encode};
use crate::error::Error;
use crate::response::Response;

/// Selects the records that [`Client::history`] returns.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct HistoryQuery<'a> {
    /// The tenant (lock namespace) of the locks, for an [admin client](Client::admin). `None`
    /// selects the API key's own tenant.
    pub identity: Option<&'a str>,
    /// Only the lock with this key.
    pub key: Option<&'a str>,
    /// Only the locks whose keys start with this prefix. Ignored if `key` is set.
    pub prefix: &'a str,
    /// Omits the records that ended longer ago than this.
    pub last: Option<Duration>,
    /// Only the grants whose release reported this outcome.
    pub outcome: Option<&'a JobOutcome>,
    /// Only the run of each lock that finished last, and only if it failed.
    pub failing: bool,
    /// Only the records and freezes that have each of these words, ignoring case, in their key,
    /// owner, metadata values, outcome message or reason. At most 16 words and 512 bytes.
    pub search: Option<&'a str>,
    /// Only the records and freezes with one of these events, such as `failure`, `expired`,
    /// `force_released`, `wait_ended` or `frozen`. If it is empty, all of them.
    pub events: &'a [&'a str],
    /// The maximum number of records: 1 to 1000 (default 100).
    pub limit: Option<u32>,
    /// The [cursor](HistoryPage::cursor) of the previous page.
    pub cursor: Option<&'a str>,
}

impl Client {
    /// Returns a page of the recent grants and waits of a lock or a prefix, newest first. To follow
    /// the later changes, pass [`HistoryPage::event_cursor`] as [`Watch::after`](crate::Watch::after).
    ///
    /// # Errors
    ///
    /// [`Error::Refused`] if a field of `query` is invalid, or the API key lacks access to these
    /// locks.
    pub async fn history(&self, query: &HistoryQuery<'_>) -> Result<Response<HistoryPage>, Error> {
        let path = match query.identity {
            Some(identity) => format!("/admin/history/{}", encode(identity)),
            None => "/v1/history".to_owned(),
        };
        let mut path = match query.key {
            Some(key) => format!("{path}?key={}", encode(&self.prefix.key(key))),
            None => format!("{path}?prefix={}", encode(&self.prefix.join(query.prefix))),
        };
        let ms = |last: Duration| u64::try_from(last.as_millis()).unwrap_or(u64::MAX);
        path.extend(query.last.map(|last| format!("&last={}", ms(last))));
        path.extend(
            query
                .outcome
                .map(|outcome| format!("&outcome={}", encode(outcome.as_str()))),
        );
        path.extend(query.failing.then_some("&failing=true"));
        path.extend(query.search.map(|text| format!("&search={}", encode(text))));
        let events = query.events.join(",");
        path.extend((!events.is_empty()).then(|| format!("&events={}", encode(&events))));
        path.extend(query.limit.map(|limit| format!("&limit={limit}")));
        path.extend(
            query
                .cursor
                .map(|cursor| format!("&cursor={}", encode(cursor))),
        );
        self.read(path).await
    }
}
