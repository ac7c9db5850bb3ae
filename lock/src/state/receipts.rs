//! The receipts of conditional actions: see [`crate::conditional::Target`].
//!
//! An expired receipt is invisible, and stays until a new receipt removes it, so that an idle
//! cluster writes no log entries for it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::changed::Changed;
use crate::collections::{CowMap, HashKey, ShardKey};
use crate::conditional::{Effect, ReceiptId, TargetState};
use crate::ensure::ensure;
use crate::limits::{RECEIPT_BYTES_MAX, RECEIPT_MS_MAX, RECEIPTS_MAX, RECEIPTS_PER_TENANT_MAX};
use crate::names::{LockValue, Resource, TenantId};

/// The key of a receipt.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ReceiptKey {
    /// The lock.
    pub resource: Resource,
    /// The id among the receipts of that lock.
    pub id: ReceiptId,
}

impl ReceiptKey {
    pub(crate) fn new(resource: &Resource, id: ReceiptId) -> Self {
        let resource = resource.clone();
        Self { resource, id }
    }
}

impl ShardKey for ReceiptKey {
    fn shard_hash(&self, key: HashKey) -> u64 {
        key.hash([self.resource.key.as_str().as_bytes(), &self.id.0])
    }
}

/// The record of a receipt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    value: LockValue,
    expires_at_ms: u64,
}

/// The receipts of one tenant, by their expiry.
type Ends = BTreeSet<(u64, ReceiptKey)>;

#[derive(Debug)]
pub(crate) struct Receipts {
    records: CowMap<ReceiptKey, Receipt>,
    ends: BTreeMap<TenantId, Ends>,
    /// The tenants by the number of their receipts.
    sizes: BTreeSet<(usize, TenantId)>,
    pub(crate) changed: Changed<ReceiptKey>,
}

impl Receipts {
    pub(crate) fn restore(records: CowMap<ReceiptKey, Receipt>) -> Self {
        let mut ends = BTreeMap::<_, Ends>::new();
        for (key, receipt) in records.iter() {
            let own = ends.entry(key.resource.tenant.clone()).or_default();
            own.insert((receipt.expires_at_ms, key.clone()));
        }
        let sizes = ends.iter().map(|(tenant, own)| (own.len(), tenant.clone()));
        Self {
            records,
            sizes: sizes.collect(),
            ends,
            changed: Changed::default(),
        }
    }

    pub(crate) fn records(&self) -> &CowMap<ReceiptKey, Receipt> {
        &self.records
    }

    pub(crate) fn state(&self, key: &ReceiptKey, now_ms: u64) -> TargetState {
        match self.records.get(key) {
            Some(receipt) if receipt.expires_at_ms >= now_ms => TargetState::Stored {
                fencing_token: 0,
                value: receipt.value.clone(),
                expires_at_ms: receipt.expires_at_ms,
            },
            _ => TargetState::Free,
        }
    }

    /// Applies an effect. An update is ignored if the same action has evicted its receipt.
    pub(crate) fn apply(&mut self, key: ReceiptKey, effect: &Effect, now_ms: u64) {
        let expiry_ms = |lease_ms: u64| now_ms.saturating_add(lease_ms.clamp(1, RECEIPT_MS_MAX));
        match effect {
            Effect::Read | Effect::Prolong { .. } => {}
            Effect::Create { value, lease_ms } => {
                self.remove(&key);
                self.make_room(&key.resource.tenant, now_ms);
                let receipt = Receipt {
                    value: value.clone(),
                    expires_at_ms: expiry_ms(*lease_ms),
                };
                self.insert(key, receipt);
            }
            Effect::Update { value, lease_ms } => {
                if let Some(before) = self.remove(&key) {
                    let receipt = Receipt {
                        value: value.clone().unwrap_or(before.value),
                        expires_at_ms: lease_ms.map_or(before.expires_at_ms, expiry_ms),
                    };
                    self.insert(key, receipt);
                }
            }
            Effect::Release => drop(self.remove(&key)),
        }
    }

    /// Removes the tenant's first receipt if it has expired, or if the tenant is at its limit. If
    /// the table is still full, removes the first receipt of the tenant that has the most.
    fn make_room(&mut self, tenant: &TenantId, now_ms: u64) {
        let is_due = |own: &Ends| {
            own.len() >= RECEIPTS_PER_TENANT_MAX || own.first().is_some_and(|(ms, _)| *ms < now_ms)
        };
        if self.ends.get(tenant).is_some_and(is_due) {
            self.remove_first(tenant);
        }
        if self.records.len() >= RECEIPTS_MAX
            && let Some((_, largest)) = self.sizes.last().cloned()
        {
            self.remove_first(&largest);
        }
    }

    fn remove_first(&mut self, tenant: &TenantId) {
        if let Some((_, key)) = self.ends.get(tenant).and_then(Ends::first).cloned() {
            self.remove(&key);
        }
    }

    fn insert(&mut self, key: ReceiptKey, receipt: Receipt) {
        let end = (receipt.expires_at_ms, key.clone());
        self.change_ends(&key.resource.tenant, |own| own.insert(end));
        self.records.insert(key.clone(), receipt);
        self.changed.added(key);
    }

    fn remove(&mut self, key: &ReceiptKey) -> Option<Receipt> {
        let receipt = self.records.remove(key)?;
        let end = (receipt.expires_at_ms, key.clone());
        self.change_ends(&key.resource.tenant, |own| own.remove(&end));
        self.changed.dropped(key.clone());
        Some(receipt)
    }

    fn change_ends(&mut self, tenant: &TenantId, change: impl FnOnce(&mut Ends) -> bool) {
        let own = self.ends.entry(tenant.clone()).or_default();
        self.sizes.remove(&(own.len(), tenant.clone()));
        change(own);
        if own.is_empty() {
            self.ends.remove(tenant);
        } else {
            self.sizes.insert((own.len(), tenant.clone()));
        }
    }

    pub(crate) fn is_index_consistent(&self) -> bool {
        let restored = Self::restore(self.records.clone());
        restored.ends == self.ends && restored.sizes == self.sizes
    }

    pub(crate) fn check(&self) -> Result<(), String> {
        let largest = self.sizes.last().map_or(0, |(size, _)| *size);
        ensure!(
            self.records.len() <= RECEIPTS_MAX && largest <= RECEIPTS_PER_TENANT_MAX,
            "too many receipts are stored"
        );
        let mut receipts = self.records.iter();
        ensure!(
            receipts.all(|(_, receipt)| receipt.value.as_bytes().len() <= RECEIPT_BYTES_MAX),
            "a receipt is too long"
        );
        Ok(())
    }
}
