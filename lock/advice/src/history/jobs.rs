//! Summarises the runs of monitored jobs.

use evermind_lock::names::{Key, TenantId};

use super::note::Open;
use super::record::Record;
use super::store::Store;

/// The runs of one lock. Dates are in ms since 1970.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Job {
    /// The lock's tenant.
    pub tenant: TenantId,
    /// The lock's key.
    pub key: Key,
    /// The date since which the history has known the lock.
    pub first_seen_wall_ms: u64,
    /// The date of the latest release that reported a success; 0 if there is none.
    pub success_wall_ms: u64,
    /// The date of the latest reported failure, expiry or forced release; 0 if there is none.
    pub failure_wall_ms: u64,
    /// The cluster time in ms of the oldest grant that is neither released nor ended.
    pub granted_ms: Option<u64>,
    /// The number of waiters.
    pub waiters: usize,
}

/// The jobs under a list of prefixes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JobReport {
    /// Up to [`JOBS_MAX`](super::JOBS_MAX) jobs. Each prefix gets an equal share, as far as it needs one.
    pub jobs: Vec<Job>,
    /// The number of locks that were left out, for each prefix.
    pub omitted: Vec<usize>,
}

impl Store {
    pub(super) fn job_report(&self) -> JobReport {
        JobReport {
            jobs: self
                .jobs
                .slots()
                .filter_map(|slot| self.job(slot))
                .collect(),
            omitted: self.jobs.omitted(),
        }
    }

    fn job(&self, slot: u32) -> Option<Job> {
        let lock = self.locks[slot as usize].as_ref()?;
        let grants = || {
            let open = self.open_of(slot);
            open.map_while(|(id, record)| matches!(id, Open::Grant(_)).then_some(record))
        };
        // A release with `after`, or a failed stage, has reported its outcome, although its record is still open.
        let latest_ms = |ended: Option<&Record>, is_match: fn(&Record) -> bool| {
            let released = grants().filter(|record| is_match(record));
            let released = released.filter_map(Record::finished).max();
            let latest = released.max(ended.and_then(Record::finished));
            latest.map_or(0, |at| at.wall_ms)
        };
        let running = grants().filter(|record| record.released.is_none());
        Some(Job {
            tenant: self.tenants[lock.tenant].id.clone(),
            key: lock.key.clone(),
            first_seen_wall_ms: lock.first_seen_wall_ms,
            success_wall_ms: latest_ms(lock.latest_success(), Record::has_succeeded),
            failure_wall_ms: latest_ms(lock.latest_failure(), Record::has_failed),
            granted_ms: running.map(|record| record.changed().cluster_ms).min(),
            waiters: lock.open - grants().count(),
        })
    }
}
