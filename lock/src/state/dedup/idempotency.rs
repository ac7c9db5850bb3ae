//! Deduplication by `Idempotency-Key`: a retry gets the response of the original request.
//!
//! A record is keyed by the digest of its idempotency key.

use serde::{Deserialize, Serialize};

use super::record::{Answer, DedupRecord, Found, Lookup, RequestSlot, RequestState, SlotAt};
use crate::collections::{CowMap, FairDeadlines, HashKey};
use crate::ensure::ensure;
use crate::limits::{IDEMPOTENCY_KEYS_MAX, IDEMPOTENCY_MS};
use crate::names::TenantId;
use crate::outcome::{Limit, Refusal};
use crate::request::{IdempotencyId, RequestId};
use crate::state::changed::Changed;
use crate::state::tenant_usage::TenantUsage;

/// The stored state of a request with an `Idempotency-Key`, from which retries are answered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdempotencyRecord {
    pub(crate) request: DedupRecord,
    /// A unique, increasing tie-breaker for records with the same expiry.
    sequence: u64,
    /// The cluster time at which the record expires, in ms; `None` while the acquire waits.
    until_ms: Option<u64>,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Index {
    deadlines: FairDeadlines<TenantId, IdempotencyId>,
    usage: TenantUsage,
}

impl Index {
    fn of(records: &CowMap<IdempotencyId, IdempotencyRecord>) -> Self {
        let mut index = Self::default();
        for (id, record) in records.iter() {
            index.usage.change(&id.tenant, 0, 1);
            if let Some(until_ms) = record.until_ms {
                let at = (until_ms, record.sequence);
                index.deadlines.insert(&id.tenant, at, id.clone());
            }
        }
        index
    }
}

#[derive(Debug)]
pub(crate) struct IdempotencyRecords {
    records: CowMap<IdempotencyId, IdempotencyRecord>,
    next_sequence: u64,
    index: Index,
    pub(crate) changed: Changed<IdempotencyId>,
}

impl IdempotencyRecords {
    pub(crate) fn new(hash_key: HashKey) -> Self {
        Self::restore(CowMap::new(hash_key), 1)
    }

    pub(crate) fn restore(
        records: CowMap<IdempotencyId, IdempotencyRecord>,
        next_sequence: u64,
    ) -> Self {
        Self {
            index: Index::of(&records),
            records,
            next_sequence,
            changed: Changed::default(),
        }
    }

    pub(crate) fn records(&self) -> &CowMap<IdempotencyId, IdempotencyRecord> {
        &self.records
    }

    pub(crate) fn next_sequence(&self) -> u64 {
        self.next_sequence
    }

    pub(super) fn count_of(&self, tenant: &TenantId) -> usize {
        self.index.usage.own(tenant)
    }

    pub(super) fn look_up(
        &self,
        id: IdempotencyId,
        fingerprint: [u8; 16],
        is_capped: bool,
        now_ms: u64,
    ) -> Result<Lookup, Refusal> {
        // An expired record does not count, even if no entry has removed it yet.
        let record = self.records.get(&id);
        let record = record.filter(|record| record.until_ms.is_none_or(|ms| ms >= now_ms));
        let credit = match record {
            Some(record) => match record.request.look_up(fingerprint)? {
                Found::Open(resource, holder) => {
                    return Ok(Lookup::Open(resource, holder, RequestId::Digest(id.digest)));
                }
                Found::Answered(answer) => return Ok(Lookup::Answered(answer)),
                Found::Paid(attempts) => attempts,
            },
            None if !self
                .index
                .usage
                .has_room(&id.tenant, 1, IDEMPOTENCY_KEYS_MAX) =>
            {
                return Err(Refusal::LimitReached(Limit::IdempotencyKeys));
            }
            None if is_capped => return Err(Refusal::LimitReached(Limit::RequestRecords)),
            None => 0,
        };
        Ok(Lookup::New(Some(RequestSlot {
            at: SlotAt::Key(id),
            fingerprint,
            credit,
        })))
    }

    pub(super) fn insert(&mut self, id: IdempotencyId, request: DedupRecord, now_ms: u64) {
        // Replaces the record of an earlier grant that was released, and one that has expired.
        self.remove(&id);
        let sequence = self.next_sequence;
        self.next_sequence += 1;
        self.changed.insert(id.clone());
        self.index.usage.change(&id.tenant, 0, 1);
        let until_ms = (!request.is_open()).then(|| now_ms.saturating_add(IDEMPOTENCY_MS));
        if let Some(until_ms) = until_ms {
            self.index
                .deadlines
                .insert(&id.tenant, (until_ms, sequence), id.clone());
        }
        let record = IdempotencyRecord {
            request,
            sequence,
            until_ms,
        };
        self.records.insert(id, record);
    }

    pub(super) fn resolve(&mut self, id: &IdempotencyId, answer: Answer, now_ms: u64) {
        // A record that is not open belongs to an earlier acquire. It is replaced when this one is
        // kept.
        let record = self.records.get(id);
        if record.is_some_and(|record| record.request.is_open()) {
            self.change(id, RequestState::Done(answer), now_ms);
        }
    }

    pub(super) fn remove(&mut self, id: &IdempotencyId) {
        let Some(record) = self.records.remove(id) else {
            return;
        };
        self.index.usage.change(&id.tenant, 1, 0);
        if let Some(until_ms) = record.until_ms {
            self.index
                .deadlines
                .remove(&id.tenant, (until_ms, record.sequence));
        }
        self.changed.insert(id.clone());
    }

    /// If an acquire was granted with fencing token `token`, returns the attempts charged for it.
    pub(super) fn granted_with(&self, id: &IdempotencyId, token: u64) -> Option<u32> {
        self.records.get(id)?.request.granted_with(token)
    }

    /// Marks an acquire as already charged `attempts`, so that a retry is not charged again. Used
    /// when the client never received its grant.
    pub(super) fn give_credit(&mut self, id: &IdempotencyId, attempts: u32, now_ms: u64) {
        self.change(id, RequestState::Paid { attempts }, now_ms);
    }

    /// Updates a record's state and restarts its retention period.
    fn change(&mut self, id: &IdempotencyId, state: RequestState, now_ms: u64) {
        let Some(record) = self.records.get_mut(id) else {
            return;
        };
        record.request.state = state;
        let until_ms = now_ms.saturating_add(IDEMPOTENCY_MS);
        let before_ms = record.until_ms.replace(until_ms);
        let sequence = record.sequence;
        if let Some(before_ms) = before_ms {
            self.index
                .deadlines
                .remove(&id.tenant, (before_ms, sequence));
        }
        self.index
            .deadlines
            .insert(&id.tenant, (until_ms, sequence), id.clone());
        self.changed.insert(id.clone());
    }

    pub(crate) fn ends(&self) -> &FairDeadlines<TenantId, IdempotencyId> {
        &self.index.deadlines
    }

    /// Removes the first record of a tenant, if it has expired.
    pub(crate) fn remove_expired(&mut self, tenant: &TenantId, now_ms: u64) {
        if let Some((.., id)) = self.ends().due(Some(tenant), now_ms) {
            self.remove(&id.clone());
        }
    }

    pub(crate) fn is_index_consistent(&self) -> bool {
        Index::of(&self.records) == self.index
    }

    /// Checks that each stored response has the right type for its operation.
    pub(crate) fn check(&self) -> Result<(), String> {
        ensure!(
            self.records.len() <= IDEMPOTENCY_KEYS_MAX,
            "too many idempotency keys"
        );
        for (id, record) in self.records.iter() {
            ensure!(
                record.sequence < self.next_sequence,
                "idempotency record {id:?} has a sequence number that was not issued yet"
            );
            ensure!(
                record.request.fits(id.operation)
                    && record.request.is_open() == record.until_ms.is_none(),
                "idempotency record {id:?} has the wrong response type or expiry"
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::{KeyDigest, OperationKind};

    /// Looks up a new key of `tenant` while the tenants "0", "1", and so on have `each` keys each.
    fn refusal(tenant: &str, tenant_count: usize, each: usize) -> Option<Refusal> {
        let mut records = IdempotencyRecords::new(HashKey::default());
        for number in 0..tenant_count {
            let other = TenantId::new(&number.to_string()).unwrap();
            records.index.usage.change(&other, 0, each);
        }
        let id = IdempotencyId {
            digest: KeyDigest([1; 16]),
            tenant: TenantId::new(tenant).unwrap(),
            operation: OperationKind::Acquire,
        };
        records.look_up(id, [0; 16], false, 0).err()
    }

    #[test]
    fn greedy_tenants_leave_idempotency_keys_to_a_newcomer() {
        let refused = Some(Refusal::LimitReached(Limit::IdempotencyKeys));
        assert_eq!(refusal("0", 1, IDEMPOTENCY_KEYS_MAX / 2 - 1), None);
        assert_eq!(refusal("0", 1, IDEMPOTENCY_KEYS_MAX / 2), refused);
        // 120 such tenants leave only the reserve.
        let each = IDEMPOTENCY_KEYS_MAX / 128;
        assert_eq!(refusal("0", 119, each), None);
        assert_eq!(refusal("0", 120, each), refused);
        assert_eq!(refusal("new", 120, each), None);
        assert_eq!(refusal("new", 128, each), refused);
    }
}
