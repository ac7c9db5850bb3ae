//! What holders and waiters say about themselves.

use std::collections::BTreeMap;

use crate::collections::{CowMap, HashKey};
use crate::description::{ClaimId, Description};
use crate::ensure::ensure;
use crate::limits::{DESCRIPTION_BYTES_MAX, DESCRIPTION_BYTES_PER_IDENTITY_MAX};
use crate::names::{Holder, IdentityId, Resource};
use crate::outcome::Limit;
use crate::state::changed::Changed;

/// One description for each holder and waiter that has one. They are records of their own: a lock whose clients say
/// nothing costs no byte more, and a long queue stays a small record.
#[derive(Debug)]
pub(crate) struct Descriptions {
    records: CowMap<ClaimId, Description>,
    /// Derived: the bytes of each identity that has any.
    bytes: BTreeMap<IdentityId, usize>,
    total_bytes: usize,
    pub(crate) changed: Changed<ClaimId>,
}

impl Descriptions {
    pub(crate) fn new(hash_key: HashKey) -> Self {
        Self::restore(CowMap::new(hash_key))
    }

    pub(crate) fn restore(records: CowMap<ClaimId, Description>) -> Self {
        let bytes = bytes(&records);
        Self {
            total_bytes: bytes.values().sum(),
            bytes,
            records,
            changed: Changed::default(),
        }
    }

    pub(crate) fn records(&self) -> &CowMap<ClaimId, Description> {
        &self.records
    }

    /// The bound that a new description would exceed. Each of several keys has a copy: `width` of them.
    pub(crate) fn limit(
        &self,
        resource: &Resource,
        new: Option<&Description>,
        width: u32,
    ) -> Option<Limit> {
        let new = new.filter(|new| !new.is_empty())?;
        let new_bytes = new.bytes() * width as usize;
        let of_identity = self.bytes.get(&resource.identity).copied();
        let is_full = self.total_bytes + new_bytes > DESCRIPTION_BYTES_MAX
            || of_identity.unwrap_or(0) + new_bytes > DESCRIPTION_BYTES_PER_IDENTITY_MAX;
        is_full.then_some(Limit::Descriptions)
    }

    /// Keeps what a new holder or waiter says.
    pub(crate) fn add(&mut self, resource: &Resource, holder: &Holder, new: Option<Description>) {
        let Some(new) = new.filter(|new| !new.is_empty()) else {
            return;
        };
        self.remove(resource, holder);
        let id = ClaimId::new(resource, holder);
        self.total_bytes += new.bytes();
        *self.bytes.entry(resource.identity.clone()).or_default() += new.bytes();
        self.records.insert(id.clone(), new);
        self.changed.added(id);
    }

    pub(crate) fn get(&self, resource: &Resource, holder: &Holder) -> Option<&Description> {
        // Most clusters have none, and need not look.
        if self.records.len() == 0 {
            return None;
        }
        self.records.get(&ClaimId::new(resource, holder))
    }

    /// Forgets a client that neither holds the resource nor waits for it any more.
    pub(crate) fn remove(&mut self, resource: &Resource, holder: &Holder) {
        if self.records.len() == 0 {
            return;
        }
        let id = ClaimId::new(resource, holder);
        let Some(old) = self.records.remove(&id) else {
            return;
        };
        self.changed.dropped(id);
        self.total_bytes -= old.bytes();
        if let Some(bytes) = self.bytes.get_mut(&resource.identity) {
            *bytes -= old.bytes();
            if *bytes == 0 {
                self.bytes.remove(&resource.identity);
            }
        }
    }

    /// Whether the counts match the records.
    pub(crate) fn is_index_true(&self) -> bool {
        bytes(&self.records) == self.bytes && self.total_bytes == self.bytes.values().sum::<usize>()
    }

    pub(crate) fn check(&self) -> Result<(), String> {
        ensure!(
            self.total_bytes <= DESCRIPTION_BYTES_MAX
                && (self.bytes.values()).all(|bytes| *bytes <= DESCRIPTION_BYTES_PER_IDENTITY_MAX),
            "the descriptions are too long"
        );
        ensure!(
            self.records
                .iter()
                .all(|(_, description)| !description.is_empty()),
            "a description says nothing"
        );
        Ok(())
    }
}

fn bytes(records: &CowMap<ClaimId, Description>) -> BTreeMap<IdentityId, usize> {
    let mut bytes = BTreeMap::new();
    for (id, description) in records.iter() {
        *bytes.entry(id.resource.identity.clone()).or_default() += description.bytes();
    }
    bytes
}
