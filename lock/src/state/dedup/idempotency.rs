//! Deduplication by `Idempotency-Key`: a retry gets the response of the original request.
//!
//! A new record is keyed by the digest of its idempotency key. A table that was raised from cluster
//! version 1 can still have records that are keyed by the text.

use serde::{Deserialize, Serialize};

use super::record::{Answer, DedupRecord, Found, Lookup, RequestSlot, RequestState, SlotAt};
use crate::collections::{ChunkedMap, CowMap, HashKey};
use crate::ensure::ensure;
use crate::limits::{IDEMPOTENCY_KEYS_MAX, IDEMPOTENCY_MS};
use crate::names::{IdentityId, Key};
use crate::outcome::{Limit, Refusal};
use crate::request::{DedupId, DigestId, IdempotencyId, KeyDigest};
use crate::state::changed::Changed;
use crate::state::pool_usage::PoolUsage;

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
    deadlines: ChunkedMap<DedupId>,
    usage: PoolUsage,
    /// The number of records keyed by text rather than by digest.
    texts: usize,
}

impl Index {
    fn count(&mut self, id: &DedupId, before: usize, after: usize) {
        self.usage.change(id.identity(), before, after);
        if matches!(id, DedupId::Text(_)) {
            self.texts = self.texts + after - before;
        }
    }

    fn of(records: &CowMap<DedupId, IdempotencyRecord>) -> Self {
        let mut index = Self::default();
        for (id, record) in records.iter() {
            index.count(id, 0, 1);
            if let Some(until_ms) = record.until_ms {
                let at = (until_ms, record.sequence);
                index.deadlines.insert(at, id.clone());
            }
        }
        index
    }
}

#[derive(Debug)]
pub(crate) struct IdempotencyRecords {
    records: CowMap<DedupId, IdempotencyRecord>,
    next_sequence: u64,
    index: Index,
    pub(crate) changed: Changed<DedupId>,
}

impl IdempotencyRecords {
    pub(crate) fn new(hash_key: HashKey) -> Self {
        Self::restore(CowMap::new(hash_key), 1)
    }

    pub(crate) fn restore(records: CowMap<DedupId, IdempotencyRecord>, next_sequence: u64) -> Self {
        Self {
            index: Index::of(&records),
            records,
            next_sequence,
            changed: Changed::default(),
        }
    }

    pub(crate) fn records(&self) -> &CowMap<DedupId, IdempotencyRecord> {
        &self.records
    }

    pub(crate) fn next_sequence(&self) -> u64 {
        self.next_sequence
    }

    /// Returns the id of the deduplication record for an idempotency key. The id normally contains
    /// a digest of the key. It contains the key's text instead if `prefix` is `None`, and a record
    /// is already stored under that text.
    pub(super) fn id_of(&self, id: IdempotencyId, prefix: Option<&Key>) -> DedupId {
        // Expired records count too: a disconnect can renew one, which would leave two records for
        // a key.
        let has_text = || self.records.get(&DedupId::Text(id.clone())).is_some();
        if prefix.is_none() && self.index.texts > 0 && has_text() {
            return DedupId::Text(id);
        }
        DedupId::Digest(DigestId {
            digest: KeyDigest::of(&id.key, prefix),
            identity: id.identity,
            operation: id.operation,
        })
    }

    pub(super) fn count_of(&self, identity: &IdentityId) -> usize {
        self.index.usage.own(identity)
    }

    pub(super) fn look_up(
        &self,
        id: DedupId,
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
                    return Ok(Lookup::Open(resource, holder, id.request()));
                }
                Found::Answered(answer) => return Ok(Lookup::Answered(answer)),
                Found::Paid(attempts) => attempts,
            },
            None if !self
                .index
                .usage
                .has_room(id.identity(), 1, IDEMPOTENCY_KEYS_MAX) =>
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

    pub(super) fn insert(&mut self, id: DedupId, request: DedupRecord, now_ms: u64) {
        // Replaces the record of an earlier grant that was released, and one that has expired.
        self.remove(&id);
        let sequence = self.next_sequence;
        self.next_sequence += 1;
        self.changed.insert(id.clone());
        self.index.count(&id, 0, 1);
        let until_ms = (!request.is_open()).then(|| now_ms.saturating_add(IDEMPOTENCY_MS));
        if let Some(until_ms) = until_ms {
            self.index
                .deadlines
                .insert((until_ms, sequence), id.clone());
        }
        let record = IdempotencyRecord {
            request,
            sequence,
            until_ms,
        };
        self.records.insert(id, record);
    }

    pub(super) fn resolve(&mut self, id: &DedupId, answer: Answer, now_ms: u64) {
        // A record that is not open belongs to an earlier acquire. It is replaced when this one is
        // kept.
        let record = self.records.get(id);
        if record.is_some_and(|record| record.request.is_open()) {
            self.change(id, RequestState::Done(answer), now_ms);
        }
    }

    pub(super) fn remove(&mut self, id: &DedupId) {
        let Some(record) = self.records.remove(id) else {
            return;
        };
        self.index.count(id, 1, 0);
        if let Some(until_ms) = record.until_ms {
            self.index.deadlines.remove(&(until_ms, record.sequence));
        }
        self.changed.insert(id.clone());
    }

    /// If an acquire was granted with fencing token `token`, returns the attempts charged for it.
    pub(super) fn granted_with(&self, id: &DedupId, token: u64) -> Option<u32> {
        self.records.get(id)?.request.granted_with(token)
    }

    /// Marks an acquire as already charged `attempts`, so that a retry is not charged again. Used
    /// when the client never received its grant.
    pub(super) fn give_credit(&mut self, id: &DedupId, attempts: u32, now_ms: u64) {
        self.change(id, RequestState::Paid { attempts }, now_ms);
    }

    /// Updates a record's state and restarts its retention period.
    fn change(&mut self, id: &DedupId, state: RequestState, now_ms: u64) {
        let Some(record) = self.records.get_mut(id) else {
            return;
        };
        record.request.state = state;
        let until_ms = now_ms.saturating_add(IDEMPOTENCY_MS);
        let before_ms = record.until_ms.replace(until_ms);
        let sequence = record.sequence;
        if let Some(before_ms) = before_ms {
            self.index.deadlines.remove(&(before_ms, sequence));
        }
        self.index
            .deadlines
            .insert((until_ms, sequence), id.clone());
        self.changed.insert(id.clone());
    }

    pub(crate) fn first_expired(&self, now_ms: u64) -> Option<&DedupId> {
        let ((until_ms, _), id) = self.index.deadlines.first()?;
        (until_ms < now_ms).then_some(id)
    }

    pub(crate) fn is_index_true(&self) -> bool {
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
                record.request.fits(id.operation())
                    && record.request.is_open() == record.until_ms.is_none(),
                "idempotency record {id:?} has the wrong response type or expiry"
            );
        }
        Ok(())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;
    use crate::names::IdentityId;
    use crate::request::OperationKind;

    /// Looks up a new key of `tenant` while the tenants "0", "1", and so on have `each` keys each.
    fn refusal(tenant: &str, tenant_count: usize, each: usize) -> Option<Refusal> {
        let mut records = IdempotencyRecords::new(HashKey::default());
        for number in 0..tenant_count {
            let identity = IdentityId::new(&number.to_string()).unwrap();
            records.index.usage.change(&identity, 0, each);
        }
        let id = DedupId::Digest(DigestId {
            digest: KeyDigest([1; 16]),
            identity: IdentityId::new(tenant).unwrap(),
            operation: OperationKind::Acquire,
        });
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
