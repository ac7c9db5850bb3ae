//! The selection of records.

use evermind_lock::names::{Key, Owner, TenantId};

use super::record::Record;
use super::time::Moment;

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

/// Conditions on records. The default accepts every record.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Filter {
    /// Only records whose key or owner, in ASCII lower case, contains this text.
    pub contains: Option<String>,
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
    pub(super) fn overlaps(&self, started_wall_ms: u64, ended: Option<Moment>) -> bool {
        ended.is_none_or(|at| at.cluster_ms >= self.since_ms && at.wall_ms >= self.from_wall_ms)
            && self.to_wall_ms.is_none_or(|ms| started_wall_ms <= ms)
    }

    /// Tests a record as it was at the stamp `at`.
    pub(super) fn accepts(&self, key: &Key, record: &Record, at: u64) -> bool {
        let mentions = |text: &str| {
            let owner = record.description.owner.as_ref().map_or("", Owner::as_str);
            [key.as_str(), owner]
                .iter()
                .any(|name| name.to_ascii_lowercase().contains(text))
        };
        let ended = record.ended.filter(|ended| ended.get() <= at);
        let ended = ended.map(|ended| ended.dated(record.ended_wall_ms));
        self.overlaps(record.started_wall_ms, ended)
            && (self.is_success.is_none() || self.is_success == record.outcome(at))
            && (!self.is_latest_only || record.is_granted(at))
            && (!self.is_finished_only || record.is_finished(at))
            && self.contains.as_deref().is_none_or(mentions)
    }
}
