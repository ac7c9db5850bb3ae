//! The query, the cursor and the response of a history read.

use evermind_advice::history::{
    End, Entry, EventKind, Filter, FreezePeriod, Moment, Page, Position, Query,
};
use evermind_lock::names::{Key, TenantId};
use evermind_lock::search::Search;
use evermind_protocol::{Code, EndReason, HistoryFreeze, HistoryPage, HistoryRecord, JobOutcome};
use evermind_raft::node::EventPosition;
use serde::{Deserialize, Deserializer};

use crate::contract::dates;
use crate::contract::events::{EventCursor, forced, wait_end};
use crate::contract::ids::key_id;
use crate::contract::lock_replies::mode_fields;
use crate::contract::problem::Problem;
use crate::contract::query::{default_limit, limit, parameter, search};

/// The query of `GET /v1/history`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct HistoryQuery {
    key: Option<Key>,
    prefix: Option<String>,
    since: Option<u64>,
    last: Option<u64>,
    from: Option<String>,
    to: Option<String>,
    contains: Option<String>,
    #[serde(default, deserialize_with = "search")]
    search: Search,
    #[serde(default, deserialize_with = "event_kinds")]
    events: Vec<EventKind>,
    outcome: Option<String>,
    #[serde(default)]
    finished: bool,
    #[serde(default)]
    latest: bool,
    #[serde(default)]
    failing: bool,
    cursor: Option<String>,
    #[serde(default = "default_limit", deserialize_with = "limit")]
    limit: usize,
}

impl HistoryQuery {
    pub(super) fn key_or_prefix(&self) -> &str {
        let key = self.key.as_ref().map(Key::as_str);
        key.or(self.prefix.as_deref()).unwrap_or_default()
    }

    /// Validates the query. `wall_ms` is the current date, in ms since 1970.
    pub(super) fn resolve(
        self,
        tenant: &TenantId,
        cluster: &[u8; 16],
        wall_ms: u64,
    ) -> Result<Query, Problem> {
        if self.key.is_some() && self.prefix.is_some() {
            return Err(Problem::invalid("`key` cannot be combined with `prefix`"));
        }
        if self.since.is_some() && self.last.is_some() {
            return Err(Problem::invalid("`since` cannot be combined with `last`"));
        }
        let from_ms = parse_date("from", self.from.as_deref())?;
        let to_wall_ms = parse_date("to", self.to.as_deref())?;
        if to_wall_ms.is_some() && to_wall_ms < from_ms {
            return Err(Problem::invalid("`to` must not be earlier than `from`"));
        }
        let last_ms = self.last.map(|ms| wall_ms.saturating_sub(ms));
        let filter = Filter {
            contains: self.contains.map(|text| text.to_ascii_lowercase()),
            search: self.search,
            events: self.events,
            since_ms: self.since.unwrap_or(0),
            from_wall_ms: from_ms.max(last_ms).unwrap_or(0),
            to_wall_ms,
            is_success: match self.outcome.as_deref() {
                None => None,
                Some("success") => Some(true),
                Some("failure") => Some(false),
                Some(_) => return Err(Problem::invalid("`outcome` must be success or failure")),
            },
            is_finished_only: self.finished,
            is_latest_only: self.latest,
            is_failing_only: self.failing,
        };
        let after = self.cursor.map(|text| parse_cursor(&text, cluster));
        Ok(Query {
            tenant: tenant.clone(),
            key: self.key,
            prefix: self.prefix.unwrap_or_default(),
            filter,
            limit: self.limit,
            after: after.transpose()?,
        })
    }
}

fn event_kinds<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<EventKind>, D::Error> {
    let names = EventKind::ALL.map(|(name, _)| name);
    let expected = format!("a comma-separated list of {}", names.join(", "));
    parameter(input, &expected, |text| {
        // Each kind once, because every record is tested for each.
        let listed = (EventKind::ALL.into_iter())
            .filter(|(name, _)| text.split(',').any(|given| given == *name));
        let are_known = text.split(',').all(|given| names.contains(&given));
        are_known.then(|| listed.map(|(_, kind)| kind).collect())
    })
}

fn parse_date(name: &str, text: Option<&str>) -> Result<Option<u64>, Problem> {
    let invalid = || Problem::invalid(format!("`{name}` must be {}", dates::DATE_FORMS));
    text.map(|text| dates::parse(text).ok_or_else(invalid))
        .transpose()
}

fn date(wall_ms: u64) -> String {
    dates::format(wall_ms).unwrap_or_default()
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

pub(super) fn history_page(
    page: &Page,
    freezes: &[FreezePeriod],
    cluster: &[u8; 16],
    now: Moment,
) -> HistoryPage {
    let events = EventCursor::new(cluster, EventPosition::after_entry(page.log_index)).text();
    HistoryPage {
        records: page.entries.iter().map(record).collect(),
        freezes: freezes.iter().map(freeze).collect(),
        // The history receives an entry just before the node's clock does.
        cluster_ms: now.cluster_ms.max(page.last_ms),
        now: Some(date(now.wall_ms)),
        complete_since_ms: page.complete_since.cluster_ms,
        complete_since: date(page.complete_since.wall_ms),
        cursor: page
            .next
            .map(|next| format!("{events}.{}.{}", next.stamp, next.rank)),
        event_cursor: events,
    }
}

fn freeze(period: &FreezePeriod) -> HistoryFreeze {
    let text = || period.target.text().to_owned();
    let is_prefix = period.target.is_prefix();
    HistoryFreeze {
        id: period.id.to_string(),
        key: (!is_prefix).then(text),
        prefix: is_prefix.then(text),
        reason: period.reason.to_string(),
        owner: period.owner.as_ref().map(ToString::to_string),
        started_ms: period.started.cluster_ms,
        started_at: date(period.started.wall_ms),
        ended_ms: period.ended.map(|at| at.cluster_ms),
        ended_at: period.ended.map(|at| date(at.wall_ms)),
    }
}

fn record(entry: &Entry) -> HistoryRecord {
    let (ticket, queued_ms) = entry.queued.unzip();
    let (end, ended) = entry.ended.unzip();
    let metadata = entry.description.metadata.as_ref();
    HistoryRecord {
        key: entry.key.to_string(),
        owner: entry.description.owner.as_ref().map(ToString::to_string),
        fencing_token: entry.fencing_token,
        ticket,
        mode: mode_fields(entry.mode),
        started_at: date(entry.started_wall_ms),
        queued_ms,
        granted_ms: entry.granted_ms,
        admitted_by: entry.admitted_by.as_ref().map(ToString::to_string),
        downgraded_ms: entry.downgraded_ms,
        released_ms: entry.released.map(|at| at.cluster_ms),
        released_at: entry.released.map(|at| date(at.wall_ms)),
        ended_ms: ended.map(|at| at.cluster_ms),
        ended_at: ended.map(|at| date(at.wall_ms)),
        end: end.map(|end| match end {
            End::Released => EndReason::Released,
            End::Expired => EndReason::Expired,
            End::ForceReleased => EndReason::ForceReleased,
            End::NotGranted(why) => wait_end(why),
        }),
        forced: entry.forced.as_ref().map(forced),
        api_key: entry.api_key.map(key_id),
        stage_failed_ms: entry.stage_failed.map(|at| at.cluster_ms),
        stage_failed_at: entry.stage_failed.map(|at| date(at.wall_ms)),
        delay_ended_ms: entry.delay_ended_ms,
        outcome: entry.is_success.map(|is_success| {
            if is_success {
                JobOutcome::Success
            } else {
                JobOutcome::Failure
            }
        }),
        outcome_message: entry.message.as_ref().map(ToString::to_string),
        metadata: metadata.and_then(|text| serde_json::from_str(text.as_str()).ok()),
        refused: (entry.refused > 0).then_some(entry.refused.into()),
    }
}
