//! Converts the table to records for snapshots, and restores it from them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{ApplyBudget, LockTable};
use crate::audit::AuditEvent;
use crate::cluster_version::{CLUSTER_VERSION_MAX, CLUSTER_VERSION_MIN};
use crate::collections::{CowMap, HashKey};
use crate::ids::{AuditId, KeyHash, KeyId, LicenceId, NodeId, SessionId};
use crate::key_terms::KeyTerms;
use crate::licence::{ApiKey, Licence};
use crate::limits::COUNTER_MAX;
use crate::lineage::Lineage;
use crate::logout::{LoginGroup, Logouts};
use crate::member::Member;
use crate::names::{Resource, TenantId};
use crate::record::{
    ClaimId, ClientKey, ClientRecord, Description, ForcedRelease, IdempotencyRecord, Lock, Meta,
    NodeRecord, PinnedLimit, Receipt, ReceiptKey, Record, RecordKey, Roster, Session,
};
use crate::request::IdempotencyId;
use crate::state::State;
use crate::state::accounts::Accounts;
use crate::state::audit_log::AuditLog;
use crate::state::cluster::Cluster;
use crate::state::dedup::Requests;
use crate::state::dedup::clients::Clients;
use crate::state::dedup::idempotency::IdempotencyRecords;
use crate::state::dedup::node_records::NodeRecords;
use crate::state::freezes::{FreezeRecords, Freezes, Sweeps};
use crate::state::locks::attachments::Attachments;
use crate::state::locks::descriptions::Descriptions;
use crate::state::locks::forced_releases::ForcedReleases;
use crate::state::locks::lock::{LockMap, SharedLock};
use crate::state::locks::pinned_limits::LimitOverrides;
use crate::state::locks::{Locks, add_copies};
use crate::state::logouts::LogoutLists;
use crate::state::receipts::Receipts;
use crate::state::sessions::Sessions;
use crate::trust_rule::TrustRules;

/// An error in restoring a table from records.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// The meta record is missing.
    #[error("the record of cluster time and counters is missing")]
    NoMeta,
    /// The table belongs to a cluster at this version, whose rules this release does not have.
    #[error("cluster version {0} is no longer supported")]
    TooOld(u8),
    /// The table belongs to a cluster at this version, whose rules only a later release can have.
    #[error("cluster version {0} is above the highest supported version, {CLUSTER_VERSION_MAX}")]
    TooNew(u8),
    /// A counter is above [`COUNTER_MAX`].
    #[error("a counter has the impossible value {0}")]
    Counter(u64),
    /// A record's type or node id does not match its key.
    #[error("a record's type or node id does not match its key: {0:?}")]
    Misnamed(Box<RecordKey>),
    /// Two records have the same key.
    #[error("duplicate record: {0:?}")]
    Repeated(Box<RecordKey>),
    /// An invariant of the table does not hold.
    #[error("the records contradict each other: {0}")]
    Contradiction(String),
}

/// A consistent, immutable view of the table as of one log entry.
///
/// It shares memory with the table, which copies a part before modifying it (copy-on-write).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableView {
    pub(super) meta: Meta,
    pub(super) locks: LockMap,
    idempotency: CowMap<IdempotencyId, IdempotencyRecord>,
    node_records: Arc<BTreeMap<NodeId, Arc<NodeRecord>>>,
    pub(super) licences: CowMap<LicenceId, Licence>,
    pub(super) api_keys: CowMap<KeyHash, ApiKey>,
    pub(super) members: Arc<BTreeMap<NodeId, Member>>,
    clients: CowMap<ClientKey, ClientRecord>,
    pub(super) key_terms: CowMap<KeyId, KeyTerms>,
    pub(super) trust_rules: TrustRules,
    audit: CowMap<AuditId, AuditEvent>,
    pub(super) descriptions: CowMap<ClaimId, Description>,
    forced_releases: Arc<BTreeMap<ClaimId, ForcedRelease>>,
    pub(super) sessions: CowMap<SessionId, Session>,
    pinned_limits: CowMap<Resource, PinnedLimit>,
    logouts: CowMap<LoginGroup, Logouts>,
    pub(super) freezes: FreezeRecords,
    sweeps: Sweeps,
    receipts: CowMap<ReceiptKey, Receipt>,
    pub(super) roster: Arc<Roster>,
    pub(super) lineage: Lineage,
}

impl TableView {
    /// Returns every record, in a fixed order.
    pub fn records(&self) -> impl Iterator<Item = (RecordKey, Record)> + use<> {
        self.clone().into_records()
    }

    /// Consumes the view and returns every record, in a fixed order. Frees each part once read, so
    /// that later writes to the live table need not copy that part.
    pub fn into_records(self) -> impl Iterator<Item = (RecordKey, Record)> + use<> {
        use {Record as R, RecordKey as K};
        let roster = self.record(&K::Roster).map(|record| (K::Roster, record));
        let lineage = self.record(&K::Lineage).map(|record| (K::Lineage, record));
        let members = Arc::unwrap_or_clone(self.members);
        let nodes = Arc::unwrap_or_clone(self.node_records);
        let forced = Arc::unwrap_or_clone(self.forced_releases);
        let rules = Arc::unwrap_or_clone(self.trust_rules);
        let freezes = Arc::unwrap_or_clone(self.freezes);
        let node = |record| R::Node(Arc::unwrap_or_clone(record));
        let locks = self.locks.into_entries().map(|(resource, lock)| {
            let stored = SharedLock::unwrap_or_clone(lock).without_copies(&resource);
            (K::Lock(resource), R::Lock(stored))
        });
        let idempotency = self.idempotency.into_entries();
        let descriptions = self.descriptions.into_entries();
        let pinned = self.pinned_limits.into_entries();
        std::iter::once((K::Meta, R::Meta(self.meta)))
            .chain(wrap(self.licences.into_entries(), K::Licence, R::Licence))
            .chain(wrap(self.api_keys.into_entries(), K::ApiKey, R::ApiKey))
            .chain(wrap(members, K::Member, R::Member))
            .chain(wrap(nodes, K::Node, node))
            .chain(locks)
            .chain(wrap(idempotency, K::Idempotency, R::Idempotency))
            .chain(wrap(self.clients.into_entries(), K::Client, R::Client))
            .chain(wrap(
                self.key_terms.into_entries(),
                K::KeyTerms,
                R::KeyTerms,
            ))
            .chain(wrap(self.audit.into_entries(), K::Audit, R::Audit))
            .chain(wrap(descriptions, K::Description, R::Description))
            .chain(wrap(forced, K::ForcedRelease, R::ForcedRelease))
            .chain(wrap(self.sessions.into_entries(), K::Session, R::from))
            .chain(wrap(pinned, K::PinnedLimit, R::PinnedLimit))
            .chain(roster)
            .chain(lineage)
            .chain(wrap(self.logouts.into_entries(), K::Logouts, R::Logouts))
            .chain(wrap(rules, K::TrustRule, R::TrustRule))
            .chain(wrap(freezes, K::Freeze, R::Freeze))
            .chain(wrap(self.receipts.into_entries(), K::Receipt, R::Receipt))
            .chain(wrap(Arc::unwrap_or_clone(self.sweeps), K::Sweep, R::Sweep))
    }

    /// Returns the record with this key, if there is one.
    pub fn record(&self, key: &RecordKey) -> Option<Record> {
        match key {
            RecordKey::Meta => Some(Record::Meta(self.meta.clone())),
            RecordKey::Lineage => {
                (!self.lineage.is_empty()).then(|| Record::Lineage(self.lineage.clone()))
            }
            RecordKey::Roster => {
                (!self.roster.is_empty()).then(|| Record::Roster(Roster::clone(&self.roster)))
            }
            RecordKey::Lock(resource) => {
                let lock = Lock::clone(self.locks.get(resource)?);
                Some(Record::Lock(lock.without_copies(resource)))
            }
            RecordKey::Node(node) => {
                let record = self.node_records.get(node)?;
                Some(Record::Node(record.as_ref().clone()))
            }
            RecordKey::Idempotency(id) => {
                self.idempotency.get(id).cloned().map(Record::Idempotency)
            }
            RecordKey::ApiKey(hash) => self.api_keys.get(hash).cloned().map(Record::ApiKey),
            RecordKey::Licence(id) => self.licences.get(id).cloned().map(Record::Licence),
            RecordKey::Member(node) => self.members.get(node).cloned().map(Record::Member),
            RecordKey::Client(key) => self.clients.get(key).cloned().map(Record::Client),
            RecordKey::KeyTerms(id) => self.key_terms.get(id).cloned().map(Record::KeyTerms),
            RecordKey::TrustRule(id) => self.trust_rules.get(id).cloned().map(Record::TrustRule),
            RecordKey::Logouts(group) => self.logouts.get(group).cloned().map(Record::Logouts),
            RecordKey::Freeze(id) => self.freezes.get(id).cloned().map(Record::Freeze),
            RecordKey::Sweep(tenant) => self.sweeps.get(tenant).cloned().map(Record::Sweep),
            RecordKey::Receipt(key) => self.receipts.get(key).cloned().map(Record::Receipt),
            RecordKey::Audit(id) => self.audit.get(id).cloned().map(Record::Audit),
            RecordKey::Description(id) => {
                let description = self.descriptions.get(id).cloned();
                description.map(Record::Description)
            }
            RecordKey::ForcedRelease(id) => {
                let forced = self.forced_releases.get(id).cloned();
                forced.map(Record::ForcedRelease)
            }
            RecordKey::Session(id) => self.sessions.get(id).cloned().map(Record::from),
            RecordKey::PinnedLimit(resource) => {
                let pinned = self.pinned_limits.get(resource).cloned();
                pinned.map(Record::PinnedLimit)
            }
        }
    }

    /// Returns the number of records.
    pub fn count(&self) -> usize {
        1 + self.locks.len()
            + self.idempotency.len()
            + self.node_records.len()
            + self.licences.len()
            + self.api_keys.len()
            + self.members.len()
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
            + self.sweeps.len()
            + self.receipts.len()
            + usize::from(!self.roster.is_empty())
            + usize::from(!self.lineage.is_empty())
    }

    /// Returns the cluster time at which the view was taken, in ms.
    pub fn now_ms(&self) -> u64 {
        self.meta.now_ms
    }
}

fn wrap<K, V>(
    entries: impl IntoIterator<Item = (K, V)>,
    key: impl Fn(K) -> RecordKey,
    record: impl Fn(V) -> Record,
) -> impl Iterator<Item = (RecordKey, Record)> {
    entries.into_iter().map(move |(k, v)| (key(k), record(v)))
}

impl LockTable {
    /// Returns an immutable copy-on-write view of the table, in constant time.
    pub fn view(&self) -> TableView {
        let state = &self.state;
        let (next_licence, next_key) = state.accounts.next();
        TableView {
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
            trust_rules: Arc::clone(state.accounts.trust_rules()),
            audit: state.audit_log.events().clone(),
            descriptions: state.descriptions.records().clone(),
            forced_releases: Arc::clone(state.forced_releases.records()),
            members: Arc::clone(state.cluster.members()),
            roster: Arc::clone(state.cluster.roster()),
            lineage: state.lineage.clone(),
            sessions: state.sessions.records().clone(),
            pinned_limits: state.pinned_limits.records().clone(),
            logouts: state.logouts.records().clone(),
            freezes: Arc::clone(state.freezes.records()),
            sweeps: Arc::clone(state.freezes.sweeps()),
            receipts: state.receipts.records().clone(),
        }
    }

    /// Builds a table from records with a fixed hash key, for tests.
    ///
    /// # Errors
    /// [`RestoreError`] if the records are incomplete or inconsistent.
    pub fn restore(
        records: impl IntoIterator<Item = (RecordKey, Record)>,
    ) -> Result<LockTable, RestoreError> {
        Self::restore_with_hash_key(HashKey::default(), records)
    }

    /// Builds a table from the records of a snapshot or a checkpoint.
    ///
    /// # Errors
    /// [`RestoreError`] if the records are incomplete or inconsistent.
    pub fn restore_with_hash_key(
        hash_key: HashKey,
        records: impl IntoIterator<Item = (RecordKey, Record)>,
    ) -> Result<LockTable, RestoreError> {
        let mut view = LockTable::with_hash_key(hash_key).view();
        let mut has_meta = false;
        let mut tenants = Tenants::default();
        let mut leads = Vec::new();
        for (key, record) in records {
            view.add(key, record, &mut has_meta, &mut tenants, &mut leads)?;
        }
        add_copies(&mut view.locks, leads).map_err(RestoreError::Contradiction)?;
        if !has_meta {
            return Err(RestoreError::NoMeta);
        }
        let settings = &view.meta.cluster;
        if settings.cluster_version > CLUSTER_VERSION_MAX {
            return Err(RestoreError::TooNew(settings.cluster_version));
        }
        if settings.cluster_version < CLUSTER_VERSION_MIN {
            return Err(RestoreError::TooOld(settings.cluster_version));
        }
        if let Some(counter) = view.counters().find(|counter| *counter > COUNTER_MAX) {
            return Err(RestoreError::Counter(counter));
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

impl TableView {
    fn add(
        &mut self,
        key: RecordKey,
        record: Record,
        has_meta: &mut bool,
        tenants: &mut Tenants,
        leads: &mut Vec<(Resource, SharedLock)>,
    ) -> Result<(), RestoreError> {
        let is_duplicate = match (key.clone(), record) {
            (RecordKey::Meta, Record::Meta(meta)) => {
                self.meta = meta;
                std::mem::replace(has_meta, true)
            }
            (RecordKey::Lineage, Record::Lineage(lineage)) if !lineage.is_empty() => {
                !std::mem::replace(&mut self.lineage, lineage).is_empty()
            }
            (RecordKey::Roster, Record::Roster(roster)) if !roster.is_empty() => {
                !std::mem::replace(&mut self.roster, Arc::new(roster)).is_empty()
            }
            (RecordKey::Lock(mut resource), Record::Lock(lock)) => {
                resource.tenant = tenants.shared(resource.tenant);
                let lock = SharedLock::new(lock);
                if lock.may_have_multi_key() {
                    leads.push((resource.clone(), lock.clone()));
                }
                self.locks.insert(resource, lock).is_some()
            }
            (RecordKey::Node(node), Record::Node(record)) => {
                let node_records = Arc::make_mut(&mut self.node_records);
                node_records.insert(node, Arc::new(record)).is_some()
            }
            (RecordKey::Idempotency(mut id), Record::Idempotency(record)) => {
                id.tenant = tenants.shared(id.tenant);
                self.add_dedup_record(id, record)
            }
            (RecordKey::Licence(id), Record::Licence(mut licence)) => {
                licence.tenant = tenants.shared(licence.tenant);
                self.licences.insert(id, licence).is_some()
            }
            (RecordKey::ApiKey(hash), Record::ApiKey(key)) => {
                self.api_keys.insert(hash, key).is_some()
            }
            (RecordKey::KeyTerms(id), Record::KeyTerms(terms)) => {
                self.key_terms.insert(id, terms).is_some()
            }
            (RecordKey::TrustRule(id), Record::TrustRule(rule)) => {
                crate::mutant!(RuleLostOverSnapshot: return Ok(()));
                let rules = Arc::make_mut(&mut self.trust_rules);
                rules.insert(id, rule).is_some()
            }
            (RecordKey::Freeze(id), Record::Freeze(record)) => {
                crate::mutant!(FreezeLostOverSnapshot: return Ok(()));
                Arc::make_mut(&mut self.freezes)
                    .insert(id, record)
                    .is_some()
            }
            (RecordKey::Sweep(tenant), Record::Sweep(sweep)) => {
                crate::mutant!(FreezeLostOverSnapshot: return Ok(()));
                let sweeps = Arc::make_mut(&mut self.sweeps);
                sweeps.insert(tenant, sweep).is_some()
            }
            (RecordKey::Receipt(key), Record::Receipt(receipt)) => {
                crate::mutant!(ReceiptLostOverSnapshot: return Ok(()));
                self.receipts.insert(key, receipt).is_some()
            }
            (RecordKey::Logouts(group), Record::Logouts(logouts)) => {
                self.logouts.insert(group, logouts).is_some()
            }
            (RecordKey::Audit(id), Record::Audit(event)) => self.audit.insert(id, event).is_some(),
            (RecordKey::Description(mut id), Record::Description(description)) => {
                id.resource.tenant = tenants.shared(id.resource.tenant);
                self.descriptions.insert(id, description).is_some()
            }
            (RecordKey::ForcedRelease(id), Record::ForcedRelease(forced)) => {
                let releases = Arc::make_mut(&mut self.forced_releases);
                releases.insert(id, forced).is_some()
            }
            (key @ RecordKey::Session(_), Record::SessionWith(mut session, additions)) => {
                session.additions = additions;
                return self.add(key, Record::Session(session), has_meta, tenants, leads);
            }
            (RecordKey::Session(id), Record::Session(mut session)) => {
                session.tenant = tenants.shared(session.tenant);
                self.sessions.insert(id, session).is_some()
            }
            (RecordKey::PinnedLimit(mut resource), Record::PinnedLimit(pinned)) => {
                crate::mutant!(PinLostOverSnapshot: return Ok(()));
                resource.tenant = tenants.shared(resource.tenant);
                self.pinned_limits.insert(resource, pinned).is_some()
            }
            (RecordKey::Member(node), Record::Member(member)) if member.node == node => {
                let members = Arc::make_mut(&mut self.members);
                members.insert(node, member).is_some()
            }
            (RecordKey::Client(mut key), Record::Client(mut client)) => {
                key.tenant = tenants.shared(key.tenant);
                client.share_tenant(&key.tenant);
                self.clients.insert(key, client).is_some()
            }
            (key, _) => return Err(RestoreError::Misnamed(Box::new(key))),
        };
        if is_duplicate {
            return Err(RestoreError::Repeated(Box::new(key)));
        }
        Ok(())
    }

    /// Returns the values that the table only increments.
    fn counters(&self) -> impl Iterator<Item = u64> {
        let meta = &self.meta;
        let next = [
            meta.next_token,
            meta.next_ticket,
            meta.next_record,
            meta.next_client,
            meta.next_key,
            meta.next_licence,
        ];
        self.audit.iter().map(|(id, _)| id.0).chain(next)
    }

    /// Adds an idempotency record. Returns `true` if the id was already present.
    fn add_dedup_record(&mut self, id: IdempotencyId, mut record: IdempotencyRecord) -> bool {
        crate::mutant!(IdempotencyForgottenBySnapshot: if !record.request.is_open() { return false });
        record.request.share_tenant(&id.tenant);
        self.idempotency.insert(id, record).is_some()
    }

    fn into_state(self) -> State {
        let meta = self.meta;
        let next_token = meta.next_token;
        crate::mutant!(TokenResetOnRestart: let next_token = guessed_token(&self.locks).max(self.roster.first_token));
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
                self.licences,
                self.api_keys,
                self.key_terms,
                meta.next_licence,
                meta.next_key,
                meta.wall_ms,
            )
            .with_trust_rules(self.trust_rules),
            revocations: meta.revocations,
            cluster: Cluster::restore(self.members, meta.cluster, self.roster),
            hold_off: meta.hold_off,
            lineage: self.lineage,
            audit_log: AuditLog::restore(self.audit),
            descriptions: Descriptions::restore(self.descriptions),
            forced_releases: ForcedReleases::restore(self.forced_releases),
            pinned_limits: LimitOverrides::restore(self.pinned_limits),
            logouts: LogoutLists::restore(self.logouts),
            freezes: Freezes::restore(self.freezes, self.sweeps),
            receipts: Receipts::restore(self.receipts),
            lock_events: Vec::new(),
        }
    }
}

/// An interner, so that the records of one tenant share one allocation of its name.
#[derive(Default)]
struct Tenants(BTreeSet<TenantId>);

impl Tenants {
    /// Interns `tenant`, so that all records of a tenant share one allocation of its id.
    fn shared(&mut self, tenant: TenantId) -> TenantId {
        if let Some(known) = self.0.get(&tenant) {
            return known.clone();
        }
        self.0.insert(tenant.clone());
        tenant
    }
}

/// Seeded bug: derives the next fencing token from the live leases only.
#[cfg(evermind_mutants)]
fn guessed_token(locks: &LockMap) -> u64 {
    let grants = locks.iter().flat_map(|(_, lock)| lock.grants.iter());
    1 + grants.map(|grant| grant.fencing_token).max().unwrap_or(0)
}
