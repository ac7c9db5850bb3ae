//! The form in which a whole history is stored and sent. Its layout never changes.
//!
//! An image has no indexes and no counts of memory. They are rebuilt, so that no image can make
//! them inconsistent.

use std::borrow::Cow;
use std::collections::VecDeque;

use evermind_lock::names::{Key, Resource, TenantId};
use serde::{Deserialize, Serialize};

use super::{Head, JobTable, Store, Tenant};
use crate::history::coverage::Coverage;
use crate::history::freezes::Freezes;
use crate::history::gaps::Gaps;
use crate::history::job_prefix::JobPrefix;
use crate::history::note::Open;
use crate::history::record::Record;
use crate::history::time::Moment;

/// A copy of a history, which continues exactly like the original.
#[derive(Debug, Serialize, Deserialize)]
pub struct Image<'a> {
    head: Head,
    tenants: Vec<TenantImage<'a>>,
    job_prefixes: Vec<JobPrefix>,
    jobs: Vec<(TenantId, LockImage<'a>)>,
    freezes: Cow<'a, Freezes>,
}

#[derive(Debug, Serialize, Deserialize)]
struct TenantImage<'a> {
    id: TenantId,
    gaps: Vec<(Vec<u8>, Moment)>,
    /// Within each group, the least recently used lock comes first.
    locks: Vec<LockImage<'a>>,
}

#[derive(Debug, Serialize, Deserialize)]
struct LockImage<'a> {
    key: Key,
    complete: Moment,
    refusals: u32,
    first_seen_wall_ms: u64,
    open: Vec<(Open, Record)>,
    ended: Cow<'a, VecDeque<Record>>,
}

impl Image<'_> {
    /// Returns the index of the last log entry that the image reflects.
    pub fn log_index(&self) -> u64 {
        self.head.last.log_index
    }

    /// Returns the summary of the log entries that the image has missed.
    pub fn coverage(&self) -> Coverage {
        self.head.coverage
    }
}

impl Store {
    pub(in crate::history) fn image(&self) -> Image<'_> {
        let lock = |slot: u32| {
            let lock = self.locks[slot as usize].as_ref()?;
            Some(LockImage {
                key: lock.key.clone(),
                complete: lock.complete,
                refusals: lock.refusals,
                first_seen_wall_ms: lock.first_seen_wall_ms,
                open: self
                    .open_of(slot)
                    .map(|(id, record)| (id, record.clone()))
                    .collect(),
                ended: Cow::Borrowed(&lock.ended),
            })
        };
        let tenant = |tenant: &Tenant| TenantImage {
            id: tenant.id.clone(),
            gaps: tenant.gaps.to_list(),
            locks: tenant
                .groups
                .slots(&self.members)
                .filter_map(lock)
                .collect(),
        };
        let job = |slot: u32| {
            let tenant = self.locks[slot as usize].as_ref()?.tenant;
            Some((self.tenants[tenant].id.clone(), lock(slot)?))
        };
        Image {
            head: self.head,
            tenants: self.tenants.iter().map(tenant).collect(),
            job_prefixes: self.jobs.prefixes().cloned().collect(),
            jobs: self.jobs.slots().filter_map(job).collect(),
            freezes: Cow::Borrowed(&self.freezes),
        }
    }

    fn restore_lock(&mut self, tenant: TenantId, image: LockImage<'_>) -> u32 {
        let resource = Resource {
            tenant,
            key: image.key,
        };
        let slot = self.slot(&resource, image.first_seen_wall_ms);
        let lock = self.lock(slot);
        lock.complete = image.complete;
        lock.refusals = image.refusals;
        for record in image.ended.into_owned() {
            lock.push_ended(record);
        }
        for (id, mut record) in image.open {
            record.refused = image.refusals.wrapping_sub(record.refused);
            self.put(slot, id, record);
        }
        slot
    }
}

impl From<Image<'_>> for Store {
    fn from(image: Image<'_>) -> Self {
        let mut store = Self {
            head: image.head,
            jobs: JobTable::new(&image.job_prefixes),
            freezes: image.freezes.into_owned(),
            ..Self::default()
        };
        for tenant in image.tenants {
            let index = store.tenant(&tenant.id);
            store.tenants[index].gaps = Gaps::from_list(&tenant.gaps);
            for lock in tenant.locks {
                let slot = store.restore_lock(tenant.id.clone(), lock);
                store.make_room(slot);
            }
        }
        for (tenant, job) in image.jobs {
            let slot = store.restore_lock(tenant, job);
            store.add_job(slot);
            store.make_room(slot);
        }
        store
    }
}
