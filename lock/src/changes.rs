//! Change tracking for incremental checkpoints.

use crate::description::ClaimId;
use crate::freeze::FreezeKey;
use crate::ids::{AuditId, KeyHash, KeyId, LicenceId, NodeId, SessionId};
use crate::logout::LoginGroup;
use crate::names::{Resource, TenantId};
use crate::record::{ClientKey, ReceiptKey, RecordKey};
use crate::request::IdempotencyId;
use crate::state::changed::Changed;

/// The keys of the records that were added, changed or deleted since the last checkpoint. A lock
/// that was added and then deleted within that interval is omitted.
#[derive(Debug, Clone, Default)]
pub struct Changes {
    pub(crate) meta: bool,
    pub(crate) roster: bool,
    pub(crate) locks: Changed<Resource>,
    pub(crate) node_records: Changed<NodeId>,
    pub(crate) idempotency: Changed<IdempotencyId>,
    pub(crate) api_keys: Changed<KeyHash>,
    pub(crate) members: Changed<NodeId>,
    pub(crate) licences: Changed<LicenceId>,
    pub(crate) clients: Changed<ClientKey>,
    pub(crate) key_terms: Changed<KeyId>,
    pub(crate) trust_rules: Changed<KeyId>,
    pub(crate) audit: Changed<AuditId>,
    pub(crate) descriptions: Changed<ClaimId>,
    pub(crate) forced_releases: Changed<ClaimId>,
    pub(crate) sessions: Changed<SessionId>,
    pub(crate) pinned_limits: Changed<Resource>,
    pub(crate) logouts: Changed<LoginGroup>,
    pub(crate) freezes: Changed<FreezeKey>,
    pub(crate) receipts: Changed<ReceiptKey>,
    pub(crate) sweeps: Changed<TenantId>,
}

impl Changes {
    /// Returns the number of changed records.
    pub fn len(&self) -> usize {
        usize::from(self.meta)
            + usize::from(self.roster)
            + self.locks.len()
            + self.node_records.len()
            + self.idempotency.len()
            + self.api_keys.len()
            + self.members.len()
            + self.licences.len()
            + self.clients.len()
            + self.key_terms.len()
            + self.trust_rules.len()
            + self.audit.len()
            + self.descriptions.len()
            + self.forced_releases.len()
            + self.sessions.len()
            + self.pinned_limits.len()
            + self.logouts.len()
            + self.freezes.len()
            + self.receipts.len()
            + self.sweeps.len()
    }

    /// Returns `true` if nothing changed.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the keys of the changed records, in ascending order.
    pub fn keys(&self) -> impl Iterator<Item = RecordKey> {
        let meta = self.meta.then_some(RecordKey::Meta).into_iter();
        let locks = self.locks.keys().cloned().map(RecordKey::Lock);
        let node_records = self.node_records.keys().copied().map(RecordKey::Node);
        let idempotency = self.idempotency.keys().cloned().map(RecordKey::Idempotency);
        let api_keys = self.api_keys.keys().copied().map(RecordKey::ApiKey);
        let members = self.members.keys().copied().map(RecordKey::Member);
        let licences = self.licences.keys().copied().map(RecordKey::Licence);
        let clients = self.clients.keys().cloned().map(RecordKey::Client);
        let key_terms = self.key_terms.keys().copied().map(RecordKey::KeyTerms);
        let audit = self.audit.keys().copied().map(RecordKey::Audit);
        let descriptions = self.descriptions.keys().cloned();
        let descriptions = descriptions.map(RecordKey::Description);
        let forced_releases = self.forced_releases.keys().cloned();
        let forced_releases = forced_releases.map(RecordKey::ForcedRelease);
        let sessions = self.sessions.keys().copied().map(RecordKey::Session);
        let pinned_limits = self.pinned_limits.keys().cloned();
        let pinned_limits = pinned_limits.map(RecordKey::PinnedLimit);
        meta.chain(locks)
            .chain(node_records)
            .chain(idempotency)
            .chain(api_keys)
            .chain(members)
            .chain(licences)
            .chain(clients)
            .chain(key_terms)
            .chain(audit)
            .chain(descriptions)
            .chain(forced_releases)
            .chain(sessions)
            .chain(pinned_limits)
            .chain(self.roster.then_some(RecordKey::Roster))
            .chain(self.logouts.keys().copied().map(RecordKey::Logouts))
            .chain(self.trust_rules.keys().copied().map(RecordKey::TrustRule))
            .chain(self.freezes.keys().cloned().map(RecordKey::Freeze))
            .chain(self.receipts.keys().cloned().map(RecordKey::Receipt))
            .chain(self.sweeps.keys().cloned().map(RecordKey::Sweep))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::{KeyDigest, OperationKind};

    #[test]
    fn keys_come_in_order() {
        let mut changes = Changes {
            meta: true,
            ..Changes::default()
        };
        changes.licences.insert(LicenceId(1));
        changes.api_keys.insert(KeyHash([1; 32]));
        changes.node_records.insert(2);
        changes.node_records.insert(1);
        changes.members.insert(1);
        changes.idempotency.insert(IdempotencyId {
            digest: KeyDigest([1; 16]),
            tenant: TenantId::new("acme").expect("allowed"),
            operation: OperationKind::Acquire,
        });
        let keys: Vec<_> = changes.keys().collect();
        assert_eq!((changes.len(), keys.len()), (7, 7));
        assert!(keys.is_sorted(), "{keys:?}");
    }
}
