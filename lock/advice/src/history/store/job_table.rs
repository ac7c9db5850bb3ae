//! The table of monitored jobs. Its locks are in no group of their tenant, and have their own
//! memory limit, so that no other lock can evict their records.

use evermind_lock::names::{Key, TenantId};

use super::Store;
use crate::history::job_prefix::JobPrefix;

/// Maximum number of jobs, for all prefixes together.
pub const JOBS_MAX: usize = 1_000;
/// Maximum memory of the records of all jobs, in bytes. A job's share has room for its latest
/// success, its latest failure and a holder, each with the longest texts.
pub const JOB_BYTES_MAX: usize = 8 << 20;

/// The jobs of one prefix. A lock belongs to its longest prefix.
#[derive(Debug)]
pub(super) struct Section {
    prefix: JobPrefix,
    /// The slots of the jobs, in the order in which they entered the table.
    slots: Vec<u32>,
    /// The number of locks in the history, including the locks that found the table full.
    pub(super) locks: usize,
}

#[derive(Debug, Default)]
pub(in crate::history) struct JobTable {
    pub(super) sections: Vec<Section>,
    pub(in crate::history) bytes: usize,
}

impl JobTable {
    pub(super) fn new(prefixes: &[JobPrefix]) -> Self {
        let section = |prefix: &JobPrefix| Section {
            prefix: prefix.clone(),
            slots: Vec::new(),
            locks: 0,
        };
        Self {
            sections: prefixes.iter().map(section).collect(),
            bytes: 0,
        }
    }

    pub(in crate::history) fn prefixes(&self) -> impl Iterator<Item = &JobPrefix> {
        self.sections.iter().map(|section| &section.prefix)
    }

    pub(in crate::history) fn slots(&self) -> impl Iterator<Item = u32> {
        self.sections
            .iter()
            .flat_map(|section| &section.slots)
            .copied()
    }

    /// Returns the number of locks of each prefix that are not in the table.
    pub(in crate::history) fn omitted(&self) -> Vec<usize> {
        let sections = self.sections.iter();
        sections
            .map(|section| section.locks - section.slots.len())
            .collect()
    }

    /// Counts a new lock in its section, and returns the section's index.
    pub(super) fn count(&mut self, tenant: &TenantId, key: &Key) -> Option<u8> {
        let (at, section) = (0..=u8::MAX)
            .zip(&mut self.sections)
            .filter(|(_, section)| section.prefix.covers(tenant, key))
            .max_by_key(|(_, section)| section.prefix.prefix.len())?;
        section.locks += 1;
        Some(at)
    }
}

impl Store {
    /// Fills the table for new prefixes: first with the present jobs, and then with the oldest locks.
    pub(in crate::history) fn monitor(&mut self, prefixes: &[JobPrefix]) {
        self.jobs = JobTable::new(prefixes);
        let mut affected = Vec::new();
        for (slot, lock) in (0..).zip(&mut self.locks) {
            let Some(lock) = lock else { continue };
            lock.section = self.jobs.count(&self.tenants[lock.tenant].id, &lock.key);
            let was_job = lock.job_bytes.take().is_some();
            if was_job || lock.section.is_some() {
                let rank = (
                    !was_job,
                    lock.first_seen_wall_ms,
                    lock.key.clone(),
                    lock.tenant,
                );
                affected.push((rank, slot));
            }
        }
        affected.sort_unstable();
        for (_, slot) in affected {
            self.add_job(slot);
            self.recount(slot);
        }
        for tenant in 0..self.tenants.len() {
            self.enforce_limits(tenant);
        }
    }

    /// Adds a monitored lock to the table, if it has room. In a full table, the lock replaces the
    /// newest job of a prefix that has more than its share. Returns the tenant of that job.
    pub(super) fn add_job(&mut self, slot: u32) -> Option<usize> {
        let lock = self.lock(slot);
        let own = usize::from(lock.section.filter(|_| lock.job_bytes.is_none())?);
        let lists = self.jobs.sections.iter().map(|section| &section.slots);
        let mut displaced_tenant = None;
        if lists.clone().map(Vec::len).sum::<usize>() >= JOBS_MAX {
            let largest = lists.max_by_key(|slots| slots.len())?;
            if largest.len() <= self.jobs.sections[own].slots.len() + 1 {
                return None;
            }
            let newest = *largest.last()?;
            self.remove_job(newest);
            displaced_tenant = Some(self.recount(newest));
        }
        self.jobs.sections[own].slots.push(slot);
        self.lock(slot).job_bytes = Some(0);
        displaced_tenant
    }

    /// Removes a lock from the table, if it is a job. The lock keeps its records.
    pub(super) fn remove_job(&mut self, slot: u32) {
        let lock = self.lock(slot);
        if let Some((at, bytes)) = lock.section.zip(lock.job_bytes.take()) {
            self.jobs.sections[usize::from(at)]
                .slots
                .retain(|job| *job != slot);
            self.jobs.bytes -= bytes;
        }
    }

    pub(super) fn largest_job(&self) -> Option<u32> {
        self.jobs
            .slots()
            .max_by_key(|slot| self.locks[*slot as usize].as_ref()?.job_bytes)
    }
}
