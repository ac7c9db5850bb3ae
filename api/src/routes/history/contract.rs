//! The query, the cursor and the response of a history read.

use evermind_advice::history::{End, Entry, Page, Position, Query};
use evermind_lock::names::{IdentityId, Key};
use evermind_protocol::{Code, EndReason, HistoryPage, HistoryRecord};
use evermind_raft::node::EventPosition;
use serde::Deserialize;

use crate::contract::dates;
use crate::contract::events::{EventCursor, wait_end};
use crate::contract::lock_replies::share_fields;
use crate::contract::problem::Problem;
use crate::contract::query::{default_limit, limit};

/// The query of `GET /v1/history`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct HistoryQuery {
    key: Option<Key>,
    prefix: Option<String>,
    since: Option<u64>,
    last: Option<u64>,
    cursor: Option<String>,
    #[serde(default = "default_limit", deserialize_with = "limit")]
    limit: usize,
}

impl HistoryQuery {
    pub(super) fn key_or_prefix(&self) -> &str {
        let key = self.key.as_ref().map(Key::as_str);
        key.or(self.prefix.as_deref()).unwrap_or_default()
    }

    /// Validates the query. `now_ms` is the current cluster time.
    pub(super) fn resolve(
        self,
        identity: &IdentityId,
        cluster: &[u8; 16],
        now_ms: u64,
    ) -> Result<Query, Problem> {
        if self.key.is_some() && self.prefix.is_some() {
            return Err(Problem::invalid("`key` cannot be combined with `prefix`"));
        }
        if self.since.is_some() && self.last.is_some() {
            return Err(Problem::invalid("`since` cannot be combined with `last`"));
        }
        let since_ms = self.last.map(|ms| now_ms.saturating_sub(ms));
        let after = self.cursor.map(|text| parse_cursor(&text, cluster));
        Ok(Query {
            identity: identity.clone(),
            key: self.key,
            prefix: self.prefix.unwrap_or_default(),
            since_ms: since_ms.or(self.since).unwrap_or(0),
            limit: self.limit,
            after: after.transpose()?,
        })
    }
}

/// Parses `EVENT_CURSOR.STAMP.RANK`.
fn parse_cursor(text: &str, cluster: &[u8; 16]) -> Result<Position, Problem> {
    let parse = || {
        let mut parts = text.splitn(3, '.');
        let events = EventCursor::parse(parts.next()?).ok()?;
        let position = Position {
            log_index: events.position.log_index,
            stamp: parts.next()?.parse().ok()?,
            rank: parts.next()?.parse().ok()?,
        };
        Some((events.is_of(cluster), position))
    };
    match parse() {
        Some((true, position)) => Ok(position),
        Some((false, _)) => Err(Problem::new(
            Code::CursorGone,
            "this cursor belongs to another cluster, or predates a restore from backup: read the history again without a cursor",
        )),
        None => Err(Problem::invalid(
            "cursor must be the cursor of the previous page",
        )),
    }
}

pub(super) fn history_page(page: &Page, cluster: &[u8; 16], now_ms: u64) -> HistoryPage {
    let date = |ms| dates::format(page.wall_times.wall_ms(ms)).unwrap_or_default();
    let dated = |entry| {
        let mut record = record(entry);
        record.started_at = date(record.started_ms());
        record
    };
    let records: Vec<HistoryRecord> = page.entries.iter().map(dated).collect();
    let events = EventCursor::new(cluster, EventPosition::after_entry(page.log_index)).text();
    HistoryPage {
        records,
        // The history receives an entry just before the node's clock does.
        cluster_ms: now_ms.max(page.wall_times.last_ms()),
        complete_since_ms: page.complete_since_ms,
        complete_since: date(page.complete_since_ms),
        cursor: page
            .next
            .map(|next| format!("{events}.{}.{}", next.stamp, next.rank)),
        event_cursor: events,
    }
}

fn record(entry: &Entry) -> HistoryRecord {
    let (ticket, queued_ms) = entry.queued.unzip();
    let (end, ended_ms) = entry.ended.unzip();
    HistoryRecord {
        key: entry.key.to_string(),
        owner: entry.owner.as_ref().map(ToString::to_string),
        fencing_token: entry.fencing_token,
        ticket,
        share: share_fields(entry.mode),
        started_at: String::new(),
        queued_ms,
        granted_ms: entry.granted_ms,
        downgraded_ms: entry.downgraded_ms,
        ended_ms,
        end: end.map(|end| match end {
            End::Released => EndReason::Released,
            End::Expired => EndReason::Expired,
            End::ForceReleased => EndReason::ForceReleased,
            End::NotGranted(why) => wait_end(why),
        }),
        delay_ended_ms: entry.delay_ended_ms,
    }
}
