//! The form in which a whole history is stored and sent. Its layout never changes.
//!
//! An image has no indexes and no counts of memory. They are rebuilt, so that no image can make
//! them inconsistent.

use std::borrow::Cow;
use std::collections::VecDeque;

use evermind_lock::names::{Key, Resource, TenantId};
use serde::{Deserialize, Serialize};

use super::{Head, Store, Tenant};
use crate::history::coverage::Coverage;
use crate::history::gaps::Gaps;
use crate::history::note::Open;
use crate::history::record::Record;
use crate::history::time::Moment;

/// A copy of a history, which continues exactly like the original.
#[derive(Debug, Serialize, Deserialize)]
pub struct Image<'a> {
    head: Head,
    tenants: Vec<TenantImage<'a>>,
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
    has_outcome: bool,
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
                has_outcome: lock.has_outcome,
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
        Image {
            head: self.head,
            tenants: self.tenants.iter().map(tenant).collect(),
        }
    }

    fn restore_lock(&mut self, tenant: TenantId, image: LockImage<'_>) {
        let resource = Resource {
            tenant,
            key: image.key,
        };
        let slot = self.slot(&resource, image.first_seen_wall_ms);
        let lock = self.lock(slot);
        lock.complete = image.complete;
        lock.refusals = image.refusals;
        lock.has_outcome = image.has_outcome;
        for record in image.ended.into_owned() {
            lock.push_ended(record);
        }
        for (id, mut record) in image.open {
            record.refused = image.refusals.wrapping_sub(record.refused);
            self.put(slot, id, record);
        }
        self.make_room(slot);
    }
}

impl From<Image<'_>> for Store {
    fn from(image: Image<'_>) -> Self {
        let mut store = Self {
            head: image.head,
            ..Self::default()
        };
        for tenant in image.tenants {
            let index = store.tenant(&tenant.id);
            store.tenants[index].gaps = Gaps::from_list(&tenant.gaps);
            for lock in tenant.locks {
                store.restore_lock(tenant.id.clone(), lock);
            }
        }
        store
    }
}
