//! The selection of records.

use std::borrow::Cow;

use evermind_lock::command::KeyId;
use evermind_lock::lock_event::Forced;
use evermind_lock::names::{Key, Owner, TenantId};
use evermind_lock::search::Search;

use super::freeze_period::FreezePeriod;
use super::note::End;
use super::record::Record;
use super::time::{Moment, Stamp};

/// Selects the records of a page.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Query {
    /// The tenant whose locks are read.
    pub tenant: TenantId,
    /// Only the lock with this key.
    pub key: Option<Key>,
    /// Only locks whose keys start with this prefix. Ignored if `key` is set.
    pub prefix: String,
    /// Further conditions.
    pub filter: Filter,
    /// The maximum number of records.
    pub limit: usize,
    /// The end of the previous page, which may come from another node.
    pub after: Option<Position>,
}

/// A position in a listing of records. Valid on every node that has applied `log_index`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    /// The index of the last log entry that the listing reflects.
    pub log_index: u64,
    /// An opaque number for the last event that the listing reflects.
    pub stamp: u64,
    /// An opaque number for the last record that was listed.
    pub rank: u64,
}

/// An event in the life of a request or a freeze.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EventKind {
    /// The request joined the queue.
    Queued,
    /// The lock was granted.
    Granted,
    /// The grant ended with its release.
    Released,
    /// The holder reported a success.
    Success,
    /// The holder reported a failure.
    Failure,
    /// The grant expired.
    Expired,
    /// The grant was released by force.
    ForceReleased,
    /// The wait ended without a grant.
    WaitEnded,
    /// The exclusive grant became a shared one.
    Downgraded,
    /// The lock delay after the expiry ended.
    DelayEnded,
    /// The freeze was added.
    Frozen,
    /// The freeze ended.
    Unfrozen,
}

impl EventKind {
    /// All kinds, with their names in the API.
    pub const ALL: [(&str, Self); 12] = [
        ("queued", Self::Queued),
        ("granted", Self::Granted),
        ("released", Self::Released),
        ("success", Self::Success),
        ("failure", Self::Failure),
        ("expired", Self::Expired),
        ("force_released", Self::ForceReleased),
        ("wait_ended", Self::WaitEnded),
        ("downgraded", Self::Downgraded),
        ("delay_ended", Self::DelayEnded),
        ("frozen", Self::Frozen),
        ("unfrozen", Self::Unfrozen),
    ];

    /// Returns `true` if this event had happened to a request at the stamp `at`.
    fn is_in(self, record: &Record, at: u64) -> bool {
        let is_past = |stamp: Option<Stamp>| stamp.is_some_and(|stamp| stamp.get() <= at);
        let end = record.end.filter(|_| is_past(record.ended));
        match self {
            Self::Queued => is_past(record.queued),
            Self::Granted => record.is_granted(at),
            Self::Released => end == Some(End::Released),
            Self::Success => record.outcome(at) == Some(true),
            Self::Failure => record.outcome(at) == Some(false),
            Self::Expired => end == Some(End::Expired),
            Self::ForceReleased => end == Some(End::ForceReleased),
            Self::WaitEnded => matches!(end, Some(End::NotGranted(_))),
            Self::Downgraded => is_past(record.downgraded),
            Self::DelayEnded => is_past(record.delay_ended),
            Self::Frozen | Self::Unfrozen => false,
        }
    }
}

/// Conditions on records. The default accepts every record.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Filter {
    /// Only records whose key or owner, in ASCII lower case, contains this text.
    pub contains: Option<String>,
    /// Only records with these words in their key, owner, metadata, outcome message, API key id or
    /// forced release, and freezes with them in their target, id, owner or reason.
    pub search: Search,
    /// Only records and freezes with one of these events. If it is empty, all of them.
    pub events: Vec<EventKind>,
    /// Omits the records that ended before this cluster time, in ms.
    pub since_ms: u64,
    /// Omits the records that ended before this date, in ms since 1970.
    pub from_wall_ms: u64,
    /// Omits the records that started after this date, in ms since 1970.
    pub to_wall_ms: Option<u64>,
    /// Only grants with this outcome.
    pub is_success: Option<bool>,
    /// Only grants that have ended or were released.
    pub is_finished_only: bool,
    /// Only the first grant of each lock that meets the other conditions.
    pub is_latest_only: bool,
    /// Only the grant of each lock that finished last, and only if it reported a failure, or
    /// expired or was force-released before its release.
    pub is_failing_only: bool,
}

impl Filter {
    /// Tests the times of a record or a freeze.
    fn overlaps(&self, started_wall_ms: u64, ended: Option<Moment>) -> bool {
        ended.is_none_or(|at| at.cluster_ms >= self.since_ms && at.wall_ms >= self.from_wall_ms)
            && self.to_wall_ms.is_none_or(|ms| started_wall_ms <= ms)
    }

    fn has_event(&self, has: impl Fn(EventKind) -> bool) -> bool {
        self.events.is_empty() || self.events.iter().copied().any(has)
    }

    pub(super) fn accepts_freeze(&self, period: &FreezePeriod) -> bool {
        let owner = period.owner.as_ref().map_or("", Owner::as_str);
        let (target, id) = (period.target.text(), period.id.as_str());
        self.overlaps(period.started.wall_ms, period.ended)
            && self.has_event(|kind| {
                kind == EventKind::Frozen || (kind == EventKind::Unfrozen && period.ended.is_some())
            })
            && self
                .search
                .matches([target, id, owner, period.reason.as_str()])
    }

    /// Tests a record as it was at the stamp `at`.
    pub(super) fn accepts(&self, key: &Key, record: &Record, at: u64) -> bool {
        let mentions = |text: &str| {
            let owner = record.description.owner.as_ref().map_or("", Owner::as_str);
            [key.as_str(), owner]
                .iter()
                .any(|name| name.to_ascii_lowercase().contains(text))
        };
        let message = record.message.iter().map(|message| message.as_str().into());
        let forced = record.rare.iter().filter_map(|rare| rare.forced.as_ref());
        let api_key = record.api_key.map(|id| KeyId(id.get().into()));
        let texts = std::iter::once(Cow::from(key.as_str()))
            .chain(message)
            .chain(forced.flat_map(Forced::texts).map(Cow::from))
            .chain(record.description.searched_texts());
        let ended = record.ended.filter(|ended| ended.get() <= at);
        let ended = ended.map(|ended| ended.dated(record.ended_wall_ms));
        self.overlaps(record.started_wall_ms, ended)
            && (self.is_success.is_none() || self.is_success == record.outcome(at))
            && (!self.is_latest_only || record.is_granted(at))
            && (!self.is_finished_only || record.is_finished(at))
            && self.contains.as_deref().is_none_or(mentions)
            && self.has_event(|kind| kind.is_in(record, at))
            && self.search.matches_with_key(api_key, texts)
    }
}
