//! The receipts of conditional actions.

use std::collections::BTreeMap;

use evermind_lock::conditional::{Effect, TargetState};
use evermind_lock::names::TenantId;
use evermind_lock::record::ReceiptKey;

use super::Model;
use super::limits::{RECEIPT_MS_MAX, RECEIPTS_MAX, RECEIPTS_PER_TENANT_MAX};

impl Model {
    pub(super) fn receipt_state(&self, key: &ReceiptKey) -> TargetState {
        match self.receipts.get(key) {
            Some((value, expires_at_ms)) if *expires_at_ms >= self.now_ms => TargetState::Stored {
                fencing_token: 0,
                value: value.clone(),
                expires_at_ms: *expires_at_ms,
            },
            _ => TargetState::Free,
        }
    }

    pub(super) fn write_receipt(&mut self, key: ReceiptKey, effect: &Effect) {
        let now_ms = self.now_ms;
        let end_ms = |lease_ms: u64| now_ms + lease_ms.clamp(1, RECEIPT_MS_MAX);
        match effect {
            Effect::Read | Effect::Prolong { .. } => {}
            Effect::Create { value, lease_ms } => {
                self.receipts.remove(&key);
                self.evict_receipts(&key.resource.tenant);
                self.receipts
                    .insert(key, (value.clone(), end_ms(*lease_ms)));
            }
            Effect::Update { value, lease_ms } => {
                if let Some((stored, expires_at_ms)) = self.receipts.get_mut(&key) {
                    *stored = value.as_ref().unwrap_or(stored).clone();
                    *expires_at_ms = lease_ms.map_or(*expires_at_ms, end_ms);
                }
            }
            Effect::Release => {
                self.receipts.remove(&key);
            }
        }
    }

    /// Makes room for a new receipt. Nothing else removes an expired receipt.
    fn evict_receipts(&mut self, tenant: &TenantId) {
        if let Some((expires_at_ms, first)) = self.first_receipt(tenant)
            && (expires_at_ms < self.now_ms
                || self.receipt_counts()[tenant] >= RECEIPTS_PER_TENANT_MAX)
        {
            self.receipts.remove(&first);
        }
        if self.receipts.len() >= RECEIPTS_MAX {
            let counts = self.receipt_counts().into_iter();
            let largest = counts.max_by_key(|(tenant, count)| (*count, *tenant));
            if let Some((_, first)) = largest.and_then(|(tenant, _)| self.first_receipt(tenant)) {
                self.receipts.remove(&first);
            }
        }
    }

    /// The tenant's receipt that expires first, with its expiry.
    fn first_receipt(&self, tenant: &TenantId) -> Option<(u64, ReceiptKey)> {
        let all = self.receipts.iter();
        let own = all.filter(|(key, _)| key.resource.tenant == *tenant);
        let (expires_at_ms, key) = own.map(|(key, (_, end_ms))| (*end_ms, key)).min()?;
        Some((expires_at_ms, key.clone()))
    }

    fn receipt_counts(&self) -> BTreeMap<&TenantId, usize> {
        let mut counts = BTreeMap::new();
        for key in self.receipts.keys() {
            *counts.entry(&key.resource.tenant).or_default() += 1;
        }
        counts
    }
}
