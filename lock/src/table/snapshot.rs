//! The table as records: frozen and restored.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{ApplyBudget, LockTable};
use crate::audit::AuditEvent;
use crate::collections::{CowMap, HashKey};
use crate::ids::{AuditId, KeyHash, KeyId, LicenceId, NodeId, SessionId};
use crate::key_set::KeySet;
use crate::key_terms::KeyTerms;
use crate::licence::{ApiKey, Licence};
use crate::member::Member;
use crate::names::{IdentityId, Resource};
use crate::record::{
    ClaimId, ClientKey, ClientRecord, Description, ForcedRelease, IdempotencyRecord, Lock, Meta,
    NodeRecord, PinnedLimit, Record, RecordKey, Session,
};
use crate::request::KeptId;
use crate::state::State;
use crate::state::accounts::Accounts;
use crate::state::audit_log::AuditLog;
use crate::state::cluster::Cluster;
use crate::state::dedup::Requests;
use crate::state::dedup::clients::Clients;
use crate::state::dedup::idempotency::IdempotencyRecords;
use crate::state::dedup::node_records::NodeRecords;
use crate::state::locks::Locks;
use crate::state::locks::attachments::Attachments;
use crate::state::locks::descriptions::Descriptions;
use crate::state::locks::forced_releases::ForcedReleases;
use crate::state::locks::pinned_limits::PinnedLimits;
use crate::state::sessions::Sessions;

/// Why records make no table.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// Every table has this record.
    #[error("the record of cluster time and counters is missing")]
    NoMeta,
    /// A record of another kind, or of another node, than its key says.
    #[error("a record does not fit its key: {0:?}")]
    Misnamed(Box<RecordKey>),
    /// Two records with one key.
    #[error("duplicate record: {0:?}")]
    Repeated(Box<RecordKey>),
    /// An invariant of the table does not hold.
    #[error("the records contradict each other: {0}")]
    Contradiction(String),
}

/// A consistent view of a table at one entry. Later entries do not change it.
///
/// It shares its memory with the table: what the table changes while a view lives is copied, shard
/// by shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Frozen {
    pub(super) meta: Meta,
    pub(super) locks: CowMap<Resource, Arc<Lock>>,
    idempotency: CowMap<KeptId, IdempotencyRecord>,
    node_records: Arc<BTreeMap<NodeId, Arc<NodeRecord>>>,
    licences: CowMap<LicenceId, Licence>,
    api_keys: CowMap<KeyHash, ApiKey>,
    pub(super) members: Arc<BTreeMap<NodeId, Member>>,
    clients: CowMap<ClientKey, ClientRecord>,
    key_terms: CowMap<KeyId, KeyTerms>,
    audit: CowMap<AuditId, AuditEvent>,
    pub(super) descriptions: CowMap<ClaimId, Description>,
    forced_releases: Arc<BTreeMap<ClaimId, ForcedRelease>>,
    reserved_nodes: Arc<BTreeMap<NodeId, u64>>,
    pub(super) sessions: CowMap<SessionId, Session>,
    pinned_limits: CowMap<Resource, PinnedLimit>,
}

impl Frozen {
    /// Every record, in a fixed order.
    pub fn records(&self) -> impl Iterator<Item = (RecordKey, Record)> + use<> {
        self.clone().into_records()
    }

    /// Every record, in a fixed order. The view is dropped shard by shard on the way, so that the
    /// table copies less meanwhile.
    pub fn into_records(self) -> impl Iterator<Item = (RecordKey, Record)> + use<> {
        let licences = self.licences.into_entries();
        let licences = licences.map(|(id, l)| (RecordKey::Licence(id), Record::Licence(l)));
        let api_keys = self.api_keys.into_entries();
        let api_keys = api_keys.map(|(hash, k)| (RecordKey::ApiKey(hash), Record::ApiKey(k)));
        let members = Arc::unwrap_or_clone(self.members).into_iter();
        let members = members.map(|(node, m)| (RecordKey::Member(node), Record::Member(m)));
        let node_records = Arc::unwrap_or_clone(self.node_records).into_iter();
        let node_records = node_records.map(|(node, record)| {
            let record = Arc::unwrap_or_clone(record);
            (RecordKey::Node(node), Record::Node(record))
        });
        let locks = self.locks.into_entries();
        let locks = locks
            .map(|(resource, lock)| (RecordKey::Lock(resource), Arc::unwrap_or_clone(lock).into()));
        let idempotency = self.idempotency.into_entries();
        let idempotency = idempotency.map(|(id, r)| (id.into(), Record::Idempotency(r)));
        let clients = self.clients.into_entries();
        let clients = clients.map(|(key, client)| (RecordKey::Client(key), Record::Client(client)));
        let key_terms = self.key_terms.into_entries();
        let key_terms = key_terms.map(|(id, t)| (RecordKey::KeyTerms(id), Record::KeyTerms(t)));
        let audit = self.audit.into_entries();
        let audit = audit.map(|(id, event)| (RecordKey::Audit(id), Record::Audit(event)));
        let descriptions = self.descriptions.into_entries();
        let descriptions =
            descriptions.map(|(id, d)| (RecordKey::Description(id), Record::Description(d)));
        let forced = Arc::unwrap_or_clone(self.forced_releases).into_iter();
        let forced = forced.map(|(id, f)| (RecordKey::ForcedRelease(id), Record::ForcedRelease(f)));
        let reserved = Arc::unwrap_or_clone(self.reserved_nodes).into_iter();
        let reserved =
            reserved.map(|(node, t)| (RecordKey::ReservedNode(node), Record::ReservedNode(t)));
        let sessions = self.sessions.into_entries();
        let sessions = sessions.map(|(id, s)| (RecordKey::Session(id), Record::Session(s)));
        let pinned = self.pinned_limits.into_entries();
        let pinned =
            pinned.map(|(resource, p)| (RecordKey::PinnedLimit(resource), Record::PinnedLimit(p)));
        std::iter::once((RecordKey::Meta, Record::Meta(self.meta)))
            .chain(licences)
            .chain(api_keys)
            .chain(members)
            .chain(node_records)
            .chain(locks)
            .chain(idempotency)
            .chain(clients)
            .chain(key_terms)
            .chain(audit)
            .chain(descriptions)
            .chain(forced)
            .chain(reserved)
            .chain(sessions)
            .chain(pinned)
    }

    /// The record with this key, if there is one.
    pub fn record(&self, key: &RecordKey) -> Option<Record> {
        match key {
            RecordKey::Meta => Some(Record::Meta(self.meta.clone())),
            RecordKey::Lock(resource) => self
                .locks
                .get(resource)
                .map(|lock| Lock::clone(lock).into()),
            RecordKey::Node(node) => {
                let record = self.node_records.get(node)?;
                Some(Record::Node(record.as_ref().clone()))
            }
            RecordKey::Idempotency(id) => self.kept(&KeptId::Text(id.clone())),
            RecordKey::IdempotencyDigest(id) => self.kept(&KeptId::Digest(id.clone())),
            RecordKey::ApiKey(hash) => self.api_keys.get(hash).cloned().map(Record::ApiKey),
            RecordKey::Licence(id) => self.licences.get(id).cloned().map(Record::Licence),
            RecordKey::Member(node) => self.members.get(node).cloned().map(Record::Member),
            RecordKey::Client(key) => self.clients.get(key).cloned().map(Record::Client),
            RecordKey::KeyTerms(id) => self.key_terms.get(id).cloned().map(Record::KeyTerms),
            RecordKey::Audit(id) => self.audit.get(id).cloned().map(Record::Audit),
            RecordKey::Description(id) => {
                let description = self.descriptions.get(id).cloned();
                description.map(Record::Description)
            }
            RecordKey::ForcedRelease(id) => {
                let forced = self.forced_releases.get(id).cloned();
                forced.map(Record::ForcedRelease)
            }
            RecordKey::Session(id) => self.sessions.get(id).cloned().map(Record::Session),
            RecordKey::PinnedLimit(resource) => {
                let pinned = self.pinned_limits.get(resource).cloned();
                pinned.map(Record::PinnedLimit)
            }
            RecordKey::ReservedNode(node) => {
                let token = self.reserved_nodes.get(node).copied();
                token.map(Record::ReservedNode)
            }
        }
    }

    fn kept(&self, id: &KeptId) -> Option<Record> {
        self.idempotency.get(id).cloned().map(Record::Idempotency)
    }

    /// The number of records.
    pub fn count(&self) -> usize {
        1 + self.locks.len()
            + self.idempotency.len()
            + self.node_records.len()
            + self.licences.len()
            + self.api_keys.len()
            + self.members.len()
            + self.clients.len()
            + self.key_terms.len()
            + self.audit.len()
            + self.descriptions.len()
            + self.forced_releases.len()
            + self.reserved_nodes.len()
            + self.sessions.len()
            + self.pinned_limits.len()
    }

    /// Cluster time of the view, in ms.
    pub fn now_ms(&self) -> u64 {
        self.meta.now_ms
    }
}

impl LockTable {
    /// Freezes the table as it is, in constant time.
    pub fn freeze(&self) -> Frozen {
        let state = &self.state;
        let (next_licence, next_key) = state.accounts.next();
        Frozen {
            meta: Meta {
                now_ms: state.now_ms,
                wall_ms: state.wall_ms,
                next_token: state.locks.next_token(),
                next_ticket: state.locks.next_ticket(),
                next_record: state.requests.keys.next_sequence(),
                next_client: state.requests.clients.next_number(),
                log_gap: state.requests.clients.log_gap(),
                next_key,
                next_licence,
                cluster: state.cluster.settings().clone(),
                revocations: state.revocations.clone(),
                hold_off: state.hold_off.clone(),
            },
            locks: state.locks.records().clone(),
            idempotency: state.requests.keys.records().clone(),
            clients: state.requests.clients.records().clone(),
            node_records: Arc::clone(state.node_records.records()),
            licences: state.accounts.licences().clone(),
            api_keys: state.accounts.api_keys().clone(),
            key_terms: state.accounts.key_terms().clone(),
            audit: state.audit_log.events().clone(),
            descriptions: state.descriptions.records().clone(),
            forced_releases: Arc::clone(state.forced_releases.records()),
            members: Arc::clone(state.cluster.members()),
            reserved_nodes: Arc::clone(state.cluster.reserved()),
            sessions: state.sessions.records().clone(),
            pinned_limits: state.pinned_limits.records().clone(),
        }
    }

    /// The table with these records, for tests: its hash key is known.
    ///
    /// # Errors
    /// If the records are not those of a table.
    pub fn restore(
        records: impl IntoIterator<Item = (RecordKey, Record)>,
    ) -> Result<LockTable, RestoreError> {
        Self::restore_with_hash_key(HashKey::default(), records)
    }

    /// The table with these records.
    ///
    /// # Errors
    /// If the records are not those of a table.
    pub fn restore_with_hash_key(
        hash_key: HashKey,
        records: impl IntoIterator<Item = (RecordKey, Record)>,
    ) -> Result<LockTable, RestoreError> {
        let mut view = LockTable::with_hash_key(hash_key).freeze();
        let mut has_meta = false;
        let mut identities = Shared::default();
        let mut key_sets = Shared::default();
        for (key, record) in records {
            view.add(key, record, &mut has_meta, (&mut identities, &mut key_sets))?;
        }
        if !has_meta {
            return Err(RestoreError::NoMeta);
        }
        let table = LockTable {
            state: view.into_state(),
            is_meta_changed: false,
            apply_budget: ApplyBudget::default(),
        };
        // Each record may be valid and still contradict another one, so the table is checked as a
        // whole.
        let contradiction = table.check_records().err();
        contradiction.map_or(Ok(table), |why| Err(RestoreError::Contradiction(why)))
    }
}

impl Frozen {
    fn add(
        &mut self,
        key: RecordKey,
        record: Record,
        has_meta: &mut bool,
        (identities, key_sets): (&mut Shared<IdentityId>, &mut Shared<KeySet>),
    ) -> Result<(), RestoreError> {
        let is_duplicate = match (key.clone(), record) {
            (RecordKey::Meta, Record::Meta(meta)) => {
                self.meta = meta;
                std::mem::replace(has_meta, true)
            }
            (RecordKey::Lock(mut resource), Record::Lock(lock)) => {
                resource.identity = identities.shared(resource.identity);
                self.locks.insert(resource, Arc::new(lock)).is_some()
            }
            (RecordKey::Lock(mut resource), Record::TermedLock(mut lock)) => {
                resource.identity = identities.shared(resource.identity);
                lock.share_keys(|keys| key_sets.shared(keys));
                self.locks
                    .insert(resource, Arc::new((*lock).into()))
                    .is_some()
            }
            (RecordKey::Node(node), Record::Node(record)) => {
                let node_records = Arc::make_mut(&mut self.node_records);
                node_records.insert(node, Arc::new(record)).is_some()
            }
            (RecordKey::Idempotency(mut id), Record::Idempotency(record)) => {
                id.identity = identities.shared(id.identity);
                self.add_kept(KeptId::Text(id), record)
            }
            (RecordKey::IdempotencyDigest(mut id), Record::Idempotency(record)) => {
                id.identity = identities.shared(id.identity);
                self.add_kept(KeptId::Digest(id), record)
            }
            (RecordKey::Licence(id), Record::Licence(mut licence)) => {
                licence.identity = identities.shared(licence.identity);
                self.licences.insert(id, licence).is_some()
            }
            (RecordKey::ApiKey(hash), Record::ApiKey(key)) => {
                self.api_keys.insert(hash, key).is_some()
            }
            (RecordKey::KeyTerms(id), Record::KeyTerms(terms)) => {
                self.key_terms.insert(id, terms).is_some()
            }
            (RecordKey::Audit(id), Record::Audit(event)) => self.audit.insert(id, event).is_some(),
            (RecordKey::Description(mut id), Record::Description(description)) => {
                id.resource.identity = identities.shared(id.resource.identity);
                self.descriptions.insert(id, description).is_some()
            }
            (RecordKey::ForcedRelease(id), Record::ForcedRelease(forced)) => {
                let releases = Arc::make_mut(&mut self.forced_releases);
                releases.insert(id, forced).is_some()
            }
            (RecordKey::Session(id), Record::Session(mut session)) => {
                session.identity = identities.shared(session.identity);
                self.sessions.insert(id, session).is_some()
            }
            (RecordKey::PinnedLimit(mut resource), Record::PinnedLimit(pinned)) => {
                crate::mutant!(PinLostOverSnapshot: return Ok(()));
                resource.identity = identities.shared(resource.identity);
                self.pinned_limits.insert(resource, pinned).is_some()
            }
            (RecordKey::ReservedNode(node), Record::ReservedNode(token)) => {
                let reserved = Arc::make_mut(&mut self.reserved_nodes);
                reserved.insert(node, token).is_some()
            }
            (RecordKey::Member(node), Record::Member(member)) if member.node == node => {
                let members = Arc::make_mut(&mut self.members);
                members.insert(node, member).is_some()
            }
            (RecordKey::Client(mut key), Record::Client(mut client)) => {
                key.identity = identities.shared(key.identity);
                client.share_identity(&key.identity);
                self.clients.insert(key, client).is_some()
            }
            (key, _) => return Err(RestoreError::Misnamed(Box::new(key))),
        };
        if is_duplicate {
            return Err(RestoreError::Repeated(Box::new(key)));
        }
        Ok(())
    }

    /// Returns whether the record is a duplicate.
    fn add_kept(&mut self, id: KeptId, mut record: IdempotencyRecord) -> bool {
        crate::mutant!(IdempotencyForgottenBySnapshot: if !record.request.is_open() { return false });
        record.request.share_identity(id.identity());
        self.idempotency.insert(id, record).is_some()
    }

    fn into_state(self) -> State {
        let meta = self.meta;
        let next_token = meta.next_token;
        crate::mutant!(TokenResetOnRestart: let next_token = guessed_token(&self.locks));
        let next = (meta.next_licence, meta.next_key);
        State {
            now_ms: meta.now_ms,
            wall_ms: meta.wall_ms,
            attachments: Attachments::of(&self.locks, &self.node_records),
            sessions: Sessions::restore(self.sessions, &self.locks),
            locks: Locks::restore(self.locks, next_token, meta.next_ticket),
            requests: Requests {
                keys: IdempotencyRecords::restore(self.idempotency, meta.next_record),
                clients: Clients::restore(self.clients, meta.next_client, meta.log_gap),
            },
            node_records: NodeRecords::restore(self.node_records),
            accounts: Accounts::restore(
                (self.licences, self.api_keys, self.key_terms),
                next,
                meta.wall_ms,
            ),
            revocations: meta.revocations,
            cluster: Cluster::restore(self.members, self.reserved_nodes, meta.cluster),
            hold_off: meta.hold_off,
            audit_log: AuditLog::restore(self.audit),
            descriptions: Descriptions::restore(self.descriptions),
            forced_releases: ForcedReleases::restore(self.forced_releases),
            pinned_limits: PinnedLimits::restore(self.pinned_limits),
            lock_events: Vec::new(),
        }
    }
}

/// Keeps the texts of each identity, or set of keys, once and not once for each lock.
struct Shared<T>(BTreeSet<T>);

impl<T> Default for Shared<T> {
    fn default() -> Self {
        Self(BTreeSet::new())
    }
}

impl<T: Ord + Clone> Shared<T> {
    fn shared(&mut self, value: T) -> T {
        if let Some(known) = self.0.get(&value) {
            return known.clone();
        }
        self.0.insert(value.clone());
        value
    }
}

/// The next token, as if it followed from the leases that live.
#[cfg(evermind_mutants)]
fn guessed_token(locks: &CowMap<Resource, Arc<Lock>>) -> u64 {
    let grants = locks.iter().flat_map(|(_, lock)| lock.grants.iter());
    1 + grants.map(|grant| grant.fencing_token).max().unwrap_or(0)
}
