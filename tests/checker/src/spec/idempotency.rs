//! Requests that may be sent again: a retry reports the outcome of the first request.

mod clients;
pub(super) mod nodes;

use evermind_lock::command::{ClientId, Idempotency, RequestName as Name};
use evermind_lock::names::{IdempotencyKey, Resource, TenantId};
use evermind_lock::outcome::{Limit, Refusal};
use evermind_lock::record::{ClientKey, IdempotencyId, KeyDigest, OperationKind, RecordKey};
use sha2::{Digest as _, Sha256};

use super::licences::Caller;
use super::limits::shares::{has_room, usage};
use super::limits::{
    IDEMPOTENCY_KEYS_MAX, IDEMPOTENCY_MS, REQUEST_RECORDS_MIN, REQUEST_RECORDS_PER_ATTEMPT,
};
use super::{Ends, Model, Subject};
use crate::records::{IdempotencyRecord, KeptAnswer, KeptRequest, KeptState, RequestName};

/// A request that has no outcome yet.
#[derive(Debug, Clone)]
pub(super) struct NewRequest {
    place: Place,
    fingerprint: [u8; 16],
    /// Attempts that were already charged.
    pub(super) credit: u32,
}

/// The slot that stores a request's outcome.
#[derive(Debug, Clone)]
pub(super) enum Place {
    Key(RecordKey),
    /// With the number of the operation, and whether it is the client's last.
    Client(ClientKey, u64, bool),
}

/// The result of looking up a request.
pub(super) enum Lookup {
    /// The request has no name, so a retry cannot be recognised.
    None,
    New(NewRequest),
    /// `Open` or `Done`.
    Known(KeptState),
}

fn by_digest(tenant: &TenantId, operation: OperationKind, digest: [u8; 16]) -> RecordKey {
    RecordKey::Idempotency(IdempotencyId {
        digest: KeyDigest(digest),
        tenant: tenant.clone(),
        operation,
    })
}

/// The slot that stores the outcome of an acquire named by a waiter or a grant.
enum Listed {
    Key(RecordKey),
    Client(ClientId, u64),
}

fn listed(resource: &Resource, name: &RequestName) -> Listed {
    let (tenant, acquire) = (&resource.tenant, OperationKind::Acquire);
    match name {
        RequestName::Digest(digest) => Listed::Key(by_digest(tenant, acquire, *digest)),
        RequestName::Client(client, sequence) => Listed::Client(*client, *sequence),
    }
}

/// Returns the stored state, or a refusal if the retry's fingerprint differs.
fn known(request: &KeptRequest, fingerprint: [u8; 16]) -> Result<KeptState, Refusal> {
    if request.fingerprint != fingerprint {
        return Err(Refusal::IdempotencyMismatch);
    }
    Ok(request.state.clone())
}

/// The digest of an `Idempotency-Key`, which covers the prefix of the caller's API key.
fn digest_of(caller: &Caller, key: &IdempotencyKey) -> [u8; 16] {
    let scoped = match &caller.prefix {
        Some(prefix) => format!("{}\n{}", prefix.as_str(), key.as_str()),
        None => key.as_str().to_owned(),
    };
    *Sha256::digest(scoped).first_chunk().expect("32 bytes")
}

/// The name under which a waiter lists an acquire.
pub(super) fn name_of(caller: &Caller, idempotency: &Idempotency) -> RequestName {
    match &idempotency.name {
        Name::Key(key) => RequestName::Digest(digest_of(caller, key)),
        Name::Client(operation) => RequestName::Client(operation.client, operation.sequence),
    }
}

impl Model {
    /// Returns `true` if the quotas of a tenant allow no further record for a request.
    fn is_capped(&self, tenant: &TenantId, operation: OperationKind, has_claim: bool) -> bool {
        let own = self
            .licences
            .values()
            .filter(|licence| licence.tenant == *tenant && licence.revoked_ms.is_none());
        let quota: Option<u128> = own.map(|licence| licence.limit.map(u128::from)).sum();
        let Some(quota) = quota else {
            return false;
        };
        let factor = match operation {
            OperationKind::Extend if has_claim => 2,
            OperationKind::Release if has_claim => 3,
            _ => 1,
        };
        let max = factor * (REQUEST_RECORDS_MIN + REQUEST_RECORDS_PER_ATTEMPT * quota);
        let clients = self.clients.iter();
        let clients = clients.map(|(key, record)| (&key.tenant, 1 + record.operations.len()));
        let (of_clients, _) = usage(tenant, clients);
        let is_full = |keys: usize| (keys + of_clients) as u128 >= max;
        // The first test only saves time.
        is_full(self.idempotency.len()) && is_full(self.key_usage(tenant).0)
    }

    /// Looks up the deduplication state of a request. `has_claim` is true for the extend or release
    /// of a holder or waiter.
    pub(super) fn look_up(
        &mut self,
        caller: &Caller,
        operation: OperationKind,
        has_claim: bool,
        idempotency: Option<&Idempotency>,
    ) -> Result<Lookup, Refusal> {
        self.repeated = false;
        let Some(Idempotency { name, fingerprint }) = idempotency else {
            return Ok(Lookup::None);
        };
        let fingerprint = *fingerprint;
        let tenant = caller.tenant.clone();
        let is_capped = self.is_capped(&tenant, operation, has_claim);
        let (place, known) = match name {
            Name::Key(key) => {
                let id = by_digest(&tenant, operation, digest_of(caller, key));
                let known = self.look_up_key(&tenant, &id, fingerprint)?;
                (Place::Key(id), known)
            }
            Name::Client(operation) => {
                let client = ClientKey {
                    tenant,
                    client: operation.client,
                };
                let known = self.look_up_client(&client, operation, fingerprint, is_capped)?;
                let place = Place::Client(client, operation.sequence, operation.closes);
                (place, known)
            }
        };
        let credit = match known {
            None if is_capped => return Err(Refusal::LimitReached(Limit::RequestRecords)),
            None => 0,
            Some(KeptState::Paid { attempts }) => attempts,
            Some(state) => {
                self.repeated = true;
                return Ok(Lookup::Known(state));
            }
        };
        let new = NewRequest {
            place,
            fingerprint,
            credit,
        };
        Ok(Lookup::New(new))
    }

    fn look_up_key(
        &self,
        tenant: &TenantId,
        id: &RecordKey,
        fingerprint: [u8; 16],
    ) -> Result<Option<KeptState>, Refusal> {
        let record = self.idempotency.get(id);
        let is_kept = |until_ms: u64| until_ms >= self.now_ms;
        match record.filter(|record| record.until_ms.is_none_or(is_kept)) {
            Some(record) => known(&record.request, fingerprint).map(Some),
            None if self.has_no_room_for_key(tenant) => {
                Err(Refusal::LimitReached(Limit::IdempotencyKeys))
            }
            None => Ok(None),
        }
    }

    /// The numbers of idempotency keys of a tenant, and of all.
    fn key_usage(&self, tenant: &TenantId) -> (usize, usize) {
        let uses = self.idempotency.keys().filter_map(|id| match id {
            RecordKey::Idempotency(id) => Some((&id.tenant, 1)),
            _ => None,
        });
        usage(tenant, uses)
    }

    fn has_no_room_for_key(&self, tenant: &TenantId) -> bool {
        self.idempotency.len() >= IDEMPOTENCY_KEYS_MAX / 2
            && !has_room(self.key_usage(tenant), 1, IDEMPOTENCY_KEYS_MAX)
    }

    /// Stores an outcome for retries, except for a refusal that was not an attempt.
    pub(super) fn keep_answer(&mut self, new: &NewRequest, answer: KeptAnswer) {
        if !matches!(&answer, KeptAnswer::Refused(refusal) if !is_attempt(refusal)) {
            self.keep(new, KeptState::Done(answer));
        }
    }

    pub(super) fn keep(&mut self, new: &NewRequest, state: KeptState) {
        let request = KeptRequest {
            fingerprint: new.fingerprint,
            state,
        };
        match &new.place {
            Place::Key(id) => self.keep_key(id, request),
            Place::Client(client, sequence, closes) => {
                self.keep_operation(client, *sequence, *closes, request);
            }
        }
    }

    fn keep_key(&mut self, id: &RecordKey, request: KeptRequest) {
        self.drop_idempotency(id);
        self.idempotency_records += 1;
        let record = IdempotencyRecord {
            request,
            sequence: self.idempotency_records,
            until_ms: None,
        };
        let is_open = matches!(record.request.state, KeptState::Open { .. });
        self.idempotency.insert(id.clone(), record);
        if !is_open {
            self.keep_from_now(id);
        }
    }

    /// The outcome is dropped a minute from now.
    fn keep_from_now(&mut self, id: &RecordKey) {
        let Some(record) = self.idempotency.get_mut(id) else {
            return;
        };
        let until_ms = self.now_ms + IDEMPOTENCY_MS;
        let number = record.sequence;
        if let Some(before_ms) = record.until_ms.replace(until_ms) {
            self.deadlines
                .remove(&(Ends::Idempotency, before_ms, number));
        }
        let subject = Subject::Idempotency(id.clone());
        self.deadlines
            .insert((Ends::Idempotency, until_ms, number), subject);
    }

    pub(super) fn drop_idempotency(&mut self, id: &RecordKey) {
        if let Some(record) = self.idempotency.remove(id)
            && let Some(until_ms) = record.until_ms
        {
            let deadline = (Ends::Idempotency, until_ms, record.sequence);
            self.deadlines.remove(&deadline);
        }
    }

    /// Drops the deduplication record of a waiting acquire, so that a retry counts as new.
    pub(super) fn drop_kept(&mut self, resource: &Resource, name: &RequestName) {
        match listed(resource, name) {
            Listed::Key(id) => self.drop_idempotency(&id),
            Listed::Client(client, sequence) => {
                self.drop_operation(&resource.tenant, client, sequence);
            }
        }
    }

    /// The wait of an acquire has ended.
    pub(super) fn resolve(&mut self, resource: &Resource, name: &RequestName, answer: KeptAnswer) {
        let id = match listed(resource, name) {
            Listed::Key(id) => id,
            Listed::Client(client, sequence) => {
                self.resolve_operation(&resource.tenant, client, sequence, answer);
                return;
            }
        };
        let record = self.idempotency.get_mut(&id);
        if let Some(record) = record
            && matches!(record.request.state, KeptState::Open { .. })
        {
            record.request.state = KeptState::Done(answer);
            self.keep_from_now(&id);
        }
    }

    /// The grant with this token was released before its client got the reply: a retry starts over.
    pub(super) fn reset(
        &mut self,
        resource: &Resource,
        name: &RequestName,
        released: u64,
        is_paid: bool,
    ) {
        let listed = listed(resource, name);
        let request = match &listed {
            Listed::Key(id) => {
                let record = self.idempotency.get_mut(id);
                record.map(|record| &mut record.request)
            }
            Listed::Client(client, sequence) => {
                self.operation_mut(&resource.tenant, *client, *sequence)
            }
        };
        let Some(request) = request else {
            return;
        };
        let attempts = match &request.state {
            KeptState::Done(KeptAnswer::Granted {
                token, attempts, ..
            }) if *token == released => *attempts,
            _ => return,
        };
        if !is_paid {
            self.drop_kept(resource, name);
            return;
        }
        request.state = KeptState::Paid { attempts };
        if let Listed::Key(id) = &listed {
            self.keep_from_now(id);
        }
    }
}

/// Returns `true` if a refused operation counts as an attempt.
fn is_attempt(refusal: &Refusal) -> bool {
    !matches!(
        refusal,
        Refusal::Unauthorized
            | Refusal::Forbidden(_)
            | Refusal::LicenceInactive
            | Refusal::QuotaExceeded { .. }
            | Refusal::LimitReached(_)
            | Refusal::IdempotencyMismatch
            | Refusal::ClientExpired
            | Refusal::OperationStale
            | Refusal::Restoring { .. }
            | Refusal::KindMismatch
            | Refusal::LimitMismatch { .. }
            | Refusal::UuidInUse
            | Refusal::WouldDeadlock
            | Refusal::MaxHold { .. }
            | Refusal::SessionNotFound { .. }
            | Refusal::SessionLock
    )
}
