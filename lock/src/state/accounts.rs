//! Licences, their API keys, and their usage.

pub(crate) mod revocations;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::changed::Changed;
use super::tenant_usage::has_room;
use crate::collections::{ChunkedMap, CowMap, HashKey};
use crate::command::{CreateLicence, UpdateLicence};
use crate::ensure::ensure;
use crate::ids::{KeyHash, KeyId, LicenceId};
use crate::key_set::KeySet;
use crate::key_terms::{KeyTerms, Permission, Permissions};
use crate::licence::{
    ApiKey, ApiKeyView, FoundKey, FoundLicence, Licence, LicenceView, Period, Usage,
};
use crate::limits::{
    ALLOWANCE_MAX, API_KEYS_MAX, API_KEYS_PER_LICENCE_MAX, LAST_USE_INTERVAL_MS, LICENCES_MAX,
    REQUEST_RECORDS_MIN, REQUEST_RECORDS_PER_ATTEMPT, TRUST_RULES_MAX,
};
use crate::metering::Bill;
use crate::names::{Key, LicenceName, TenantId};
use crate::outcome::{Limit, Missing, Refusal, RevokeReason};
use crate::trust_rule::{CreateTrustRule, TrustRule, TrustRules};

/// The store of all licences and API keys.
///
/// Every command authenticates here, so authentication reads a compact index instead of the API
/// key's record.
#[derive(Debug)]
pub(crate) struct Accounts {
    licences: CowMap<LicenceId, Licence>,
    api_keys: CowMap<KeyHash, ApiKey>,
    key_terms: CowMap<KeyId, KeyTerms>,
    trust_rules: TrustRules,
    next_licence: u64,
    next_key: u64,
    index: Index,
    pub(crate) changed_licences: Changed<LicenceId>,
    pub(crate) changed_api_keys: Changed<KeyHash>,
    pub(crate) changed_key_terms: Changed<KeyId>,
    pub(crate) changed_trust_rules: Changed<KeyId>,
}

pub(crate) struct Caller {
    pub(crate) licence: LicenceId,
    pub(crate) tenant: TenantId,
    /// The prefix that every lock key of this API key must have, if any.
    pub(crate) prefix: Option<Key>,
    pub(crate) has_quota: bool,
    pub(crate) allows_long_leases: bool,
}

impl Caller {
    #[inline]
    pub(crate) fn check_keys(&self, keys: Option<&KeySet>) -> Result<(), Refusal> {
        let keys = keys.filter(|_| self.prefix.is_some());
        keys.map_or(Ok(()), |keys| {
            keys.iter().try_for_each(|key| self.check_key(key))
        })
    }

    pub(crate) fn check_key(&self, key: &Key) -> Result<(), Refusal> {
        match &self.prefix {
            Some(prefix) if !key.as_str().starts_with(prefix.as_str()) => {
                Err(Refusal::Forbidden(Missing::Prefix))
            }
            _ => Ok(()),
        }
    }
}

impl Accounts {
    pub(crate) fn new(hash_key: HashKey) -> Self {
        let licences = CowMap::new(hash_key);
        let api_keys = CowMap::new(hash_key);
        Self::restore(licences, api_keys, CowMap::new(hash_key), 1, 1, 0)
    }

    pub(crate) fn restore(
        licences: CowMap<LicenceId, Licence>,
        api_keys: CowMap<KeyHash, ApiKey>,
        key_terms: CowMap<KeyId, KeyTerms>,
        next_licence: u64,
        next_key: u64,
        wall_ms: u64,
    ) -> Self {
        Self {
            index: Index::of(&licences, &api_keys, &key_terms, wall_ms),
            licences,
            api_keys,
            key_terms,
            trust_rules: TrustRules::default(),
            next_licence,
            next_key,
            changed_licences: Changed::default(),
            changed_api_keys: Changed::default(),
            changed_key_terms: Changed::default(),
            changed_trust_rules: Changed::default(),
        }
    }

    pub(crate) fn with_trust_rules(mut self, trust_rules: TrustRules) -> Self {
        self.trust_rules = trust_rules;
        self
    }

    pub(crate) fn trust_rules(&self) -> &TrustRules {
        &self.trust_rules
    }

    pub(crate) fn licences(&self) -> &CowMap<LicenceId, Licence> {
        &self.licences
    }

    pub(crate) fn api_keys(&self) -> &CowMap<KeyHash, ApiKey> {
        &self.api_keys
    }

    pub(crate) fn key_terms(&self) -> &CowMap<KeyId, KeyTerms> {
        &self.key_terms
    }

    pub(crate) fn next(&self) -> (u64, u64) {
        (self.next_licence, self.next_key)
    }

    /// Authenticates an API key, and checks its access to `lock`. Also returns the time of the
    /// key's last recorded use.
    #[inline]
    pub(crate) fn authenticate(
        &self,
        key: KeyId,
        permission: Permission,
        lock: Option<&Key>,
        wall_ms: u64,
    ) -> Result<(Caller, Option<u64>), Refusal> {
        let known = self.index.keys.get(&key);
        let known = known.ok_or(Refusal::Unauthorized)?;
        let licence = self.licences.get(&known.licence);
        let licence = licence.ok_or(Refusal::Unauthorized)?;
        if !licence.status(wall_ms).is_active() {
            return Err(Refusal::LicenceInactive);
        }
        let mut prefix = None;
        let mut permissions = match licence.key {
            Some(_) => Permissions::DEFAULT,
            None => Permissions::CONFIGURED,
        };
        if known.has_terms
            && let Some(terms) = self.key_terms.get(&key)
        {
            if terms.has_expired(wall_ms) {
                return Err(Refusal::KeyExpired);
            }
            terms.check(permission, lock.map(Key::as_str))?;
            prefix.clone_from(&terms.prefix);
            permissions = terms.permissions;
        } else {
            permissions.check(permission)?;
        }
        let caller = Caller {
            licence: known.licence,
            tenant: licence.tenant.clone(),
            prefix,
            has_quota: licence.limit.is_some(),
            allows_long_leases: permissions.allow(Permission::LongLease),
        };
        Ok((caller, known.used_ms))
    }

    /// Authenticates an API key, checks its access to `lock`, and records its use.
    pub(crate) fn caller(
        &mut self,
        key: KeyId,
        permission: Permission,
        lock: Option<&Key>,
        wall_ms: u64,
    ) -> Result<Caller, Refusal> {
        let (caller, used_ms) = self.authenticate(key, permission, lock, wall_ms)?;
        // If every use updated the API key, every checkpoint would have to write its record. So the
        // time of the last use is updated only at intervals.
        if used_ms.is_none_or(|ms| wall_ms.abs_diff(ms) >= LAST_USE_INTERVAL_MS)
            && let Some(known) = self.index.keys.get_mut(&key)
        {
            known.used_ms = Some(wall_ms);
            let hash = known.hash;
            if let Some(key) = self.api_keys.get_mut(&hash) {
                key.used_ms = Some(wall_ms);
            }
            self.changed_api_keys.insert(hash);
        }
        Ok(caller)
    }

    /// Returns the API key `only`, or else those that were used after `since_ms`, with their licences.
    pub(crate) fn keys_in_use(
        &self,
        only: Option<KeyId>,
        since_ms: u64,
    ) -> impl Iterator<Item = (KeyId, LicenceId)> {
        let ids = only.unwrap_or(KeyId(0))..=only.unwrap_or(KeyId(u64::MAX));
        let keys = self.index.keys.range(ids);
        keys.filter(move |(_, key)| only.is_some() || key.used_ms > Some(since_ms))
            .map(|(id, key)| (*id, key.licence))
    }

    pub(crate) fn tenant_of(&self, key: KeyId) -> Option<&TenantId> {
        let known = self.index.keys.get(&key)?;
        let licence = self.licences.get(&known.licence)?;
        Some(&licence.tenant)
    }

    /// Returns the number of deduplication records that the quotas of a tenant allow.
    pub(crate) fn request_records_max(&self, tenant: &TenantId) -> u128 {
        let attempts = self.index.allowances.get(tenant).copied().unwrap_or(0);
        u128::from(REQUEST_RECORDS_MIN) + attempts * u128::from(REQUEST_RECORDS_PER_ATTEMPT)
    }

    /// Checks that the licence has enough quota left for the first attempt of an acquire. Always
    /// succeeds if that attempt has already been charged.
    pub(crate) fn check_quota(&self, bill: Bill, wall_ms: u64) -> Result<(), Refusal> {
        if bill.paid > 0 {
            return Ok(());
        }
        let Some(licence) = self.licences.get(&bill.licence) else {
            return Err(Refusal::Unauthorized);
        };
        match licence.limit {
            Some(limit) if !licence.has_quota_left(bill.key_count, wall_ms) => {
                Err(Refusal::QuotaExceeded {
                    limit,
                    next_period_ms: licence.usage.at(wall_ms).end_ms,
                })
            }
            _ => Ok(()),
        }
    }

    /// Adds `attempts` to a licence's quota usage for the period that contains `wall_ms`. Never
    /// fails: a request that is already waiting may exceed the quota.
    pub(crate) fn charge(&mut self, id: LicenceId, attempts: u32, wall_ms: u64) {
        if attempts == 0 {
            return;
        }
        if let Some(licence) = self.licences.get_mut(&id) {
            licence.usage.charge(wall_ms, u64::from(attempts));
            self.changed_licences.insert(id);
        }
    }

    pub(crate) fn find_key(&self, hash: &KeyHash, wall_ms: u64) -> Option<FoundKey> {
        let key = self.api_keys.get(hash)?;
        let licence = self.licences.get(&key.licence)?;
        Some(FoundKey {
            id: key.id,
            licence: key.licence,
            tenant: licence.tenant.clone(),
            status: licence.status(wall_ms),
            terms: self.key_terms.get(&key.id).cloned(),
        })
    }

    pub(crate) fn find_key_by_id(&self, id: KeyId, wall_ms: u64) -> Option<FoundKey> {
        self.find_key(&self.index.keys.get(&id)?.hash, wall_ms)
    }

    /// Checks that an API key exists and has not expired, and that its licence is active.
    pub(crate) fn check_key(&self, id: KeyId, wall_ms: u64) -> Result<(), Refusal> {
        let known = self.index.keys.get(&id).ok_or(Refusal::Unauthorized)?;
        let licence = self.licences.get(&known.licence);
        let licence = licence.ok_or(Refusal::Unauthorized)?;
        if !licence.status(wall_ms).is_active() {
            return Err(Refusal::LicenceInactive);
        }
        let terms = self.key_terms.get(&id).filter(|_| known.has_terms);
        match terms {
            Some(terms) if terms.has_expired(wall_ms) => Err(Refusal::KeyExpired),
            _ => Ok(()),
        }
    }

    pub(crate) fn find_licence(&self, hash: &KeyHash, wall_ms: u64) -> Option<FoundLicence> {
        let id = *self.index.by_key.get(hash)?;
        let status = self.licences.get(&id)?.status(wall_ms);
        Some(FoundLicence { id, status })
    }

    /// Returns `true` if an API key from the node configuration would be refused, because the key
    /// was deleted or the tenant's built-in licence is revoked or expired.
    pub(crate) fn is_refused(&self, hash: &KeyHash, tenant: &TenantId, wall_ms: u64) -> bool {
        if self.index.deleted.contains(hash) {
            return true;
        }
        let id = self.index.built_in.get(tenant);
        let licence = id.and_then(|id| self.licences.get(id));
        licence.is_some_and(|licence| !licence.status(wall_ms).is_active())
    }

    pub(crate) fn view(&self, id: LicenceId, wall_ms: u64) -> Option<LicenceView> {
        let licence = self.licences.get(&id)?;
        let keys = self.index.keys_of.get(&id);
        Some(LicenceView {
            id,
            name: licence.name.clone(),
            tenant: licence.tenant.clone(),
            limit: licence.limit,
            period: licence.period,
            expires_ms: licence.expires_ms,
            created_ms: licence.created_ms,
            revoked_ms: licence.revoked_ms,
            status: licence.status(wall_ms),
            is_built_in: licence.key.is_none(),
            usage: licence.usage.at(wall_ms),
            wall_ms,
            api_keys: keys.map_or(0, Vec::len),
        })
    }

    pub(crate) fn key_views(&self, id: LicenceId) -> Vec<ApiKeyView> {
        let keys = self.index.keys_of.get(&id).into_iter().flatten();
        let hashes = keys.filter_map(|key| Some(self.index.keys.get(key)?.hash));
        let keys = hashes.filter_map(|hash| self.api_keys.get(&hash));
        keys.map(|key| ApiKeyView {
            id: key.id,
            created_ms: key.created_ms,
            used_ms: key.used_ms,
            terms: self.key_terms.get(&key.id).cloned(),
        })
        .collect()
    }

    pub(crate) fn is_index_consistent(&self, wall_ms: u64) -> bool {
        Index::of(&self.licences, &self.api_keys, &self.key_terms, wall_ms) == self.index
    }

    /// Checks that every API key has a licence, that licence ids have no gaps, that API key ids are
    /// unique, and that no limit is exceeded.
    pub(crate) fn check(&self) -> Result<(), String> {
        let index = &self.index;
        let built_in = index.built_in.len();
        ensure!(
            self.licences.len() <= LICENCES_MAX + built_in,
            "too many licences"
        );
        ensure!(
            self.api_keys.len() <= API_KEYS_MAX + built_in * API_KEYS_PER_LICENCE_MAX,
            "too many API keys"
        );
        ensure!(
            self.licences.len() as u64 + 1 == self.next_licence,
            "the licence count does not match the next licence id"
        );
        ensure!(
            index.keys.len() == self.api_keys.len(),
            "two API keys have the same id"
        );
        ensure!(
            index.by_key.len() + built_in == self.licences.len(),
            "duplicate licence key or built-in licence"
        );
        for (id, _) in self.key_terms.iter() {
            ensure!(
                index.keys.contains_key(id),
                "restrictions are stored for an unknown API key"
            );
        }
        for (id, keys) in &index.keys_of {
            ensure!(self.licences.get(id).is_some(), "an API key has no licence");
            ensure!(
                keys.len() <= API_KEYS_PER_LICENCE_MAX,
                "a licence has too many API keys"
            );
        }
        self.check_trust_rules()
    }

    /// Creates a licence. A duplicate command returns the existing licence.
    pub(crate) fn create(
        &mut self,
        create: CreateLicence,
        wall_ms: u64,
    ) -> Result<LicenceId, Refusal> {
        if let Some(id) = self.index.by_key.get(&create.key) {
            return Ok(*id);
        }
        if create.expires_ms.is_some_and(|ms| ms <= wall_ms) {
            return Err(Refusal::LicenceInactive);
        }
        let licence = Licence {
            name: create.name,
            tenant: create.tenant,
            key: Some(create.key),
            limit: create.limit.map(|limit| limit.min(ALLOWANCE_MAX)),
            period: create.period,
            expires_ms: create.expires_ms,
            created_ms: wall_ms,
            revoked_ms: None,
            usage: Usage::new(create.period, wall_ms),
            deleted: Vec::new(),
        };
        self.add_licence(licence, wall_ms)
    }

    /// Returns a tenant's built-in licence, creating it if necessary. This licence owns the API
    /// keys that are defined in the node configuration.
    fn built_in(&mut self, tenant: &TenantId, wall_ms: u64) -> Result<LicenceId, Refusal> {
        if let Some(id) = self.index.built_in.get(tenant) {
            return Ok(*id);
        }
        let licence = Licence {
            name: LicenceName::new("built-in").expect("`built-in` is a valid licence name"),
            tenant: tenant.clone(),
            key: None,
            limit: None,
            period: Period::Month,
            expires_ms: None,
            created_ms: wall_ms,
            revoked_ms: None,
            usage: Usage::new(Period::Month, wall_ms),
            deleted: Vec::new(),
        };
        self.add_licence(licence, wall_ms)
    }

    fn add_licence(&mut self, licence: Licence, wall_ms: u64) -> Result<LicenceId, Refusal> {
        // Built-in licences are exempt: there is at most one for each configured tenant.
        if self.licences.len() >= LICENCES_MAX && licence.key.is_some() {
            return Err(Refusal::LimitReached(Limit::Licences));
        }
        let id = LicenceId(self.next_licence);
        self.next_licence += 1;
        self.changed_licences.insert(id);
        self.index.add_licence(id, &licence, wall_ms);
        self.licences.insert(id, licence);
        Ok(id)
    }

    /// Updates a licence that is not revoked. An expiry date in the past is handled later, by
    /// [`Accounts::take_expired_licences`].
    pub(crate) fn update(&mut self, update: UpdateLicence) -> Result<(), Refusal> {
        let id = update.licence;
        let licence = self.licences.get_mut(&id);
        let licence = licence.ok_or(Refusal::LicenceNotFound)?;
        if licence.revoked_ms.is_some() {
            return Err(Refusal::LicenceInactive);
        }
        if let Some(name) = update.name {
            licence.name = name;
        }
        if let Some(limit) = update.limit {
            let before = licence.allowance();
            licence.limit = limit.map(|limit| limit.min(ALLOWANCE_MAX));
            self.index.change_allowance(licence, before);
        }
        if let Some(expires_ms) = update.expires_ms {
            let before = std::mem::replace(&mut licence.expires_ms, expires_ms);
            let expiries = &mut self.index.expiries;
            before.map(|before_ms| expiries.remove(&(before_ms, id.0)));
            if let Some(expires_ms) = expires_ms {
                expiries.insert((expires_ms, id.0), ());
            }
        }
        self.changed_licences.insert(id);
        Ok(())
    }

    /// If `update` makes an expired licence active again, returns that licence's API keys.
    /// Otherwise returns an empty list.
    pub(crate) fn keys_renewed_by(&self, update: &UpdateLicence, wall_ms: u64) -> Vec<KeyId> {
        let licence = self.licences.get(&update.licence);
        let has_expired = licence.is_some_and(|licence| {
            licence.revoked_ms.is_none() && !licence.status(wall_ms).is_active()
        });
        match update.expires_ms {
            Some(expires_ms) if has_expired && expires_ms.is_none_or(|ms| ms > wall_ms) => {
                self.keys_of(update.licence)
            }
            _ => Vec::new(),
        }
    }

    /// Revokes a licence, and returns its API keys. Returns an empty list if the licence was already
    /// revoked.
    pub(crate) fn revoke(&mut self, id: LicenceId, wall_ms: u64) -> Result<Vec<KeyId>, Refusal> {
        let licence = self.licences.get_mut(&id);
        let licence = licence.ok_or(Refusal::LicenceNotFound)?;
        if licence.revoked_ms.is_some() {
            return Ok(Vec::new());
        }
        let before = licence.allowance();
        licence.revoked_ms = Some(wall_ms);
        self.index.change_allowance(licence, before);
        if let Some(expires_ms) = licence.expires_ms {
            self.index.expiries.remove(&(expires_ms, id.0));
        }
        self.changed_licences.insert(id);
        Ok(self.keys_of(id))
    }

    /// Puts the licences and API keys that are valid again back into the expiry index, when the date
    /// goes back from `from_ms` to `to_ms`. Changes no record: usage follows at its next charge.
    pub(crate) fn rewind(&mut self, from_ms: u64, to_ms: u64) {
        let licences = self
            .licences
            .iter()
            .filter(|(_, licence)| licence.revoked_ms.is_none());
        let licences = licences.filter_map(|(id, licence)| Some((licence.expires_ms?, id.0)));
        let keys = self.key_terms.iter();
        let keys = keys.filter_map(|(id, terms)| Some((terms.expires_ms?, id.0)));
        for (index, mut expiries) in [
            (&mut self.index.expiries, licences.collect::<Vec<_>>()),
            (&mut self.index.key_expiries, keys.collect()),
        ] {
            expiries.retain(|(ms, _)| to_ms < *ms && *ms <= from_ms);
            // Insertions in order have fewer cache misses.
            expiries.sort_unstable();
            for at in expiries {
                index.insert(at, ());
            }
        }
    }

    /// Returns `true` if the expiry index has a licence or an API key that has expired.
    #[inline]
    pub(crate) fn has_expired(&self, wall_ms: u64) -> bool {
        let licence = self.index.expiries.first();
        let key = self.index.key_expiries.first();
        licence.is_some_and(|(at, ())| at.0 <= wall_ms)
            || key.is_some_and(|(at, ())| at.0 <= wall_ms)
    }

    /// Removes the expired API keys from the expiry index, and returns them in ascending order.
    pub(crate) fn take_expired_keys(&mut self, wall_ms: u64) -> Vec<KeyId> {
        let mut keys = self.index.key_expiries.remove_until(wall_ms);
        keys.sort_unstable();
        keys.into_iter().map(KeyId).collect()
    }

    /// Removes the expired licences from the expiry index, and returns their API keys in ascending
    /// order.
    pub(crate) fn take_expired_licences(&mut self, wall_ms: u64) -> Vec<KeyId> {
        let mut licences = self.index.expiries.remove_until(wall_ms);
        // Lookups in order have fewer cache misses.
        licences.sort_unstable();
        let mut keys = Vec::new();
        for licence in licences {
            if let Some(own) = self.index.keys_of.get(&LicenceId(licence)) {
                keys.extend_from_slice(own);
            }
        }
        keys.sort_unstable();
        keys
    }

    fn keys_of(&self, licence: LicenceId) -> Vec<KeyId> {
        let keys = self.index.keys_of.get(&licence);
        keys.cloned().unwrap_or_default()
    }

    /// Looks up a licence by the hash of its secret. Fails if the licence is unknown or inactive.
    fn active_by_key(&self, key: &KeyHash, wall_ms: u64) -> Result<LicenceId, Refusal> {
        let id = self.index.by_key.get(key);
        let id = *id.ok_or(Refusal::LicenceUnknown)?;
        self.check_active(id, wall_ms).map(|()| id)
    }

    fn check_active(&self, id: LicenceId, wall_ms: u64) -> Result<(), Refusal> {
        let licence = self.licences.get(&id);
        let licence = licence.ok_or(Refusal::LicenceUnknown)?;
        let is_active = licence.status(wall_ms).is_active();
        is_active.then_some(()).ok_or(Refusal::LicenceInactive)
    }

    /// Adds an API key from the node configuration. If the licence has too many API keys, deletes
    /// the oldest and returns it.
    pub(crate) fn add_configured_key(
        &mut self,
        hash: KeyHash,
        tenant: &TenantId,
        wall_ms: u64,
    ) -> Result<Option<DeletedKey>, Refusal> {
        if self.api_keys.get(&hash).is_some() {
            return Ok(None);
        }
        if self.index.deleted.contains(&hash) {
            return Err(Refusal::ApiKeyNotFound);
        }
        let licence = self.built_in(tenant, wall_ms)?;
        match self.add_key(licence, hash, None, wall_ms) {
            // The newest configured key must always work: the operator may have no other.
            Err(Refusal::LimitReached(Limit::ApiKeysPerLicence)) => {
                let keys = self.index.keys_of.get(&licence);
                let oldest = keys.and_then(|keys| keys.first()).copied();
                let oldest = oldest.map(|oldest| self.drop_key(oldest));
                self.add_key(licence, hash, None, wall_ms).map(|_| oldest)
            }
            added => added.map(|_| None),
        }
    }

    /// Creates an API key. `licence` is the hash of the owning licence's secret.
    pub(crate) fn create_key(
        &mut self,
        licence: &KeyHash,
        hash: KeyHash,
        terms: Option<KeyTerms>,
        wall_ms: u64,
    ) -> Result<KeyId, Refusal> {
        let licence = self.active_by_key(licence, wall_ms)?;
        self.issue_key(licence, hash, terms, wall_ms)
    }

    /// Creates an API key under the licence with this id.
    pub(crate) fn issue_key(
        &mut self,
        licence: LicenceId,
        hash: KeyHash,
        terms: Option<KeyTerms>,
        wall_ms: u64,
    ) -> Result<KeyId, Refusal> {
        self.licences
            .get(&licence)
            .ok_or(Refusal::LicenceNotFound)?;
        self.check_active(licence, wall_ms)?;
        let own = self.index.keys_of.get(&licence).map_or(0, Vec::len);
        let has_share = has_room(own, self.api_keys.len(), 1, API_KEYS_MAX);
        if !has_share && self.api_keys.get(&hash).is_none() {
            return Err(Refusal::LimitReached(Limit::ApiKeys));
        }
        if terms
            .as_ref()
            .is_some_and(|terms| terms.has_expired(wall_ms))
        {
            return Err(Refusal::KeyExpired);
        }
        self.add_key(licence, hash, terms, wall_ms)
    }

    fn add_key(
        &mut self,
        licence: LicenceId,
        hash: KeyHash,
        terms: Option<KeyTerms>,
        wall_ms: u64,
    ) -> Result<KeyId, Refusal> {
        self.check_active(licence, wall_ms)?;
        if let Some(known) = self.api_keys.get(&hash) {
            // If the hash is known, this is either a duplicate of the command, or another licence's
            // key that was sent as a new one. Keys have 256 random bits, so it is no chance
            // collision.
            let is_own = known.licence == licence;
            return is_own.then_some(known.id).ok_or(Refusal::ApiKeyNotFound);
        }
        if self.index.deleted.contains(&hash) {
            return Err(Refusal::ApiKeyNotFound);
        }
        let found = self.licences.get(&licence);
        let is_built_in = found.is_some_and(|licence| licence.key.is_none());
        if self.api_keys.len() >= API_KEYS_MAX && !is_built_in {
            return Err(Refusal::LimitReached(Limit::ApiKeys));
        }
        let keys = self.index.keys_of.get(&licence);
        if keys.is_some_and(|keys| keys.len() >= API_KEYS_PER_LICENCE_MAX) {
            return Err(Refusal::LimitReached(Limit::ApiKeysPerLicence));
        }
        Ok(self.insert_key(licence, hash, terms, wall_ms))
    }

    /// Adds a key with a new hash, whatever the limits.
    fn insert_key(
        &mut self,
        licence: LicenceId,
        hash: KeyHash,
        terms: Option<KeyTerms>,
        wall_ms: u64,
    ) -> KeyId {
        let id = KeyId(self.next_key);
        self.next_key += 1;
        self.changed_api_keys.insert(hash);
        let key = ApiKey {
            id,
            licence,
            created_ms: wall_ms,
            used_ms: None,
        };
        self.index.add_key(hash, &key, terms.as_ref(), wall_ms);
        self.api_keys.insert(hash, key);
        if let Some(terms) = terms {
            self.key_terms.insert(id, terms);
            self.changed_key_terms.insert(id);
        }
        id
    }

    /// Deletes an API key. `licence` is the hash of the owning licence's secret. Returns `None` if
    /// it was already deleted.
    pub(crate) fn delete_key(
        &mut self,
        licence: &KeyHash,
        hash: KeyHash,
        wall_ms: u64,
    ) -> Result<Option<DeletedKey>, Refusal> {
        let id = self.active_by_key(licence, wall_ms)?;
        let licence = self.licences.get(&id).ok_or(Refusal::LicenceUnknown)?;
        match self.api_keys.get(&hash) {
            Some(key) if key.licence == id => Ok(Some(self.delete(id, key.id, hash))),
            _ if licence.deleted.iter().any(|key| key.hash == hash) => Ok(None),
            _ => Err(Refusal::ApiKeyNotFound),
        }
    }

    /// Deletes an API key by its id, for operators. Returns `None` if it was already deleted.
    pub(crate) fn delete_key_by_id(
        &mut self,
        licence: LicenceId,
        id: KeyId,
    ) -> Result<Option<DeletedKey>, Refusal> {
        let found = self.licences.get(&licence);
        let found = found.ok_or(Refusal::LicenceNotFound)?;
        match self.index.keys.get(&id) {
            Some(known) if known.licence == licence => {
                let hash = known.hash;
                Ok(Some(self.delete(licence, id, hash)))
            }
            _ if found.deleted.iter().any(|key| key.id == id) => Ok(None),
            _ => Err(Refusal::ApiKeyNotFound),
        }
    }

    fn delete(&mut self, licence: LicenceId, id: KeyId, hash: KeyHash) -> DeletedKey {
        if let Some(found) = self.licences.get_mut(&licence) {
            if let Some(forgotten) = found.remember_deleted(id, hash) {
                self.index.deleted.remove(&forgotten);
            }
            self.index.deleted.insert(hash);
        }
        self.changed_licences.insert(licence);
        self.drop_key(id)
    }

    fn drop_key(&mut self, id: KeyId) -> DeletedKey {
        let mut reason = RevokeReason::KeyDeleted;
        if let Some(known) = self.index.remove_key(id) {
            self.api_keys.remove(&known.hash);
            self.changed_api_keys.insert(known.hash);
            if self.trust_rules.contains_key(&id) {
                Arc::make_mut(&mut self.trust_rules).remove(&id);
                self.changed_trust_rules.insert(id);
                reason = RevokeReason::RuleDeleted;
            }
            if let Some(terms) = self.key_terms.remove(&id) {
                self.changed_key_terms.insert(id);
                let expires_ms = terms.expires_ms;
                expires_ms.map(|ms| self.index.key_expiries.remove(&(ms, id.0)));
            }
        }
        (id, reason)
    }

    /// Returns the id of the rule's API key. If that is not `replaces`, the caller must delete
    /// `replaces`.
    pub(crate) fn create_trust_rule(
        &mut self,
        create: CreateTrustRule,
        wall_ms: u64,
    ) -> Result<KeyId, Refusal> {
        let CreateTrustRule {
            licence,
            hash,
            terms,
            rule,
            replaces,
        } = create;
        self.licences
            .get(&licence)
            .ok_or(Refusal::LicenceNotFound)?;
        self.check_active(licence, wall_ms)?;
        if terms.has_expired(wall_ms) {
            return Err(Refusal::KeyExpired);
        }
        let is_own = |id| self.trust_rules.contains_key(&id) && self.owner(id) == Some(licence);
        let is_new = self.api_keys.get(&hash).is_none() && !self.index.deleted.contains(&hash);
        if !replaces.is_none_or(is_own) || !is_new {
            return Err(Refusal::ApiKeyNotFound);
        }
        let too_many = Refusal::LimitReached(Limit::TrustRules);
        if !rule.is_within_limits() {
            return Err(too_many);
        }
        self.check_conflicts(licence, &rule, &terms, replaces, wall_ms)?;
        // A waiting request does not record the token with which it was authenticated. If the new
        // rule accepts other tokens than the old one, that request cannot be checked again. So the
        // API key and its waits stay only if both rules accept the same tokens.
        let is_same = |old: KeyId| {
            (self.key_terms.get(&old))
                .is_some_and(|old| old.has_rights_of(&terms) && old.expires_ms == terms.expires_ms)
                && (self.trust_rules.get(&old)).is_some_and(|old| old.has_conditions_of(&rule))
        };
        let id = match replaces {
            Some(old) if is_same(old) => {
                self.key_terms.insert(old, terms);
                self.changed_key_terms.insert(old);
                old
            }
            Some(_) => self.insert_key(licence, hash, Some(terms), wall_ms),
            None if self.trust_rules.len() >= TRUST_RULES_MAX => return Err(too_many),
            None => self.issue_key(licence, hash, Some(terms), wall_ms)?,
        };
        Arc::make_mut(&mut self.trust_rules).insert(id, Arc::new(rule));
        self.changed_trust_rules.insert(id);
        Ok(id)
    }

    fn check_conflicts(
        &self,
        licence: LicenceId,
        rule: &TrustRule,
        terms: &KeyTerms,
        replaces: Option<KeyId>,
        wall_ms: u64,
    ) -> Result<(), Refusal> {
        let conflicts = |other: &TrustRule, other_terms: &KeyTerms| {
            let is_alike = || other_terms.has_rights_of(terms) && other.keys == rule.keys;
            !other_terms.has_expired(wall_ms)
                && (other.has_conditions_of(rule) || other.overlaps(rule) && !is_alike())
        };
        for (&key, other) in self.trust_rules.iter() {
            if Some(key) != replaces
                && other.has_audience_of(rule)
                && let Some(owner) = self.owner(key)
                && (owner != licence
                    || (self.key_terms.get(&key)).is_none_or(|it| conflicts(other, it)))
            {
                return Err(Refusal::TrustRuleConflict {
                    licence: owner,
                    key,
                });
            }
        }
        Ok(())
    }

    fn owner(&self, key: KeyId) -> Option<LicenceId> {
        Some(self.index.keys.get(&key)?.licence)
    }

    /// Checks that every rule has an API key and is within its limits, and that each issuer and
    /// audience belong to one licence.
    fn check_trust_rules(&self) -> Result<(), String> {
        ensure!(
            self.trust_rules.len() <= TRUST_RULES_MAX,
            "too many trust rules"
        );
        let mut owners = BTreeMap::new();
        for (key, rule) in self.trust_rules.iter() {
            let owner = self.owner(*key);
            ensure!(owner.is_some(), "a trust rule has no API key");
            ensure!(rule.is_within_limits(), "a trust rule is too large");
            let other = owners.insert((&rule.issuer, &rule.audience), owner);
            ensure!(
                other.is_none_or(|other| other == owner),
                "two licences trust the same issuer and audience"
            );
        }
        Ok(())
    }
}

/// The id of a deleted API key, and the reason that its waiting requests get.
pub(crate) type DeletedKey = (KeyId, RevokeReason);

#[derive(Debug, Default, PartialEq, Eq)]
struct Index {
    keys: BTreeMap<KeyId, KnownKey>,
    /// Licence ids by the hash of their licence key. Built-in licences have no such key.
    by_key: BTreeMap<KeyHash, LicenceId>,
    /// Each tenant's built-in licence, which owns the API keys from the node configuration.
    built_in: BTreeMap<TenantId, LicenceId>,
    /// The API keys of each licence, in ascending order.
    keys_of: BTreeMap<LicenceId, Vec<KeyId>>,
    /// The sum of [`Licence::allowance`] over the licences of each tenant.
    allowances: BTreeMap<TenantId, u128>,
    /// Hashes of deleted API keys, so that the node configuration cannot add them again.
    deleted: BTreeSet<KeyHash>,
    /// Active licences with an expiry date, as pairs of expiry and id.
    expiries: ChunkedMap<()>,
    /// API keys with an expiry date, as pairs of expiry and id.
    key_expiries: ChunkedMap<()>,
}

/// The cached fields of an API key that are needed to authenticate a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct KnownKey {
    hash: KeyHash,
    licence: LicenceId,
    used_ms: Option<u64>,
    has_terms: bool,
}

impl Index {
    fn of(
        licences: &CowMap<LicenceId, Licence>,
        api_keys: &CowMap<KeyHash, ApiKey>,
        key_terms: &CowMap<KeyId, KeyTerms>,
        wall_ms: u64,
    ) -> Self {
        let mut index = Self::default();
        for (hash, key) in api_keys.iter() {
            index.add_key(*hash, key, key_terms.get(&key.id), wall_ms);
        }
        for (id, licence) in licences.iter() {
            index.add_licence(*id, licence, wall_ms);
        }
        index
    }

    fn add_key(&mut self, hash: KeyHash, key: &ApiKey, terms: Option<&KeyTerms>, wall_ms: u64) {
        let expires_ms = terms.and_then(|terms| terms.expires_ms);
        if let Some(expires_ms) = expires_ms.filter(|expires_ms| *expires_ms > wall_ms) {
            self.key_expiries.insert((expires_ms, key.id.0), ());
        }
        let known = KnownKey {
            hash,
            licence: key.licence,
            used_ms: key.used_ms,
            has_terms: terms.is_some(),
        };
        self.keys.insert(key.id, known);
        let keys = self.keys_of.entry(key.licence).or_default();
        if let Err(at) = keys.binary_search(&key.id) {
            keys.insert(at, key.id);
        }
    }

    fn remove_key(&mut self, id: KeyId) -> Option<KnownKey> {
        let known = self.keys.remove(&id)?;
        if let Some(keys) = self.keys_of.get_mut(&known.licence) {
            keys.retain(|key| *key != id);
            if keys.is_empty() {
                self.keys_of.remove(&known.licence);
            }
        }
        Some(known)
    }

    /// Accounts for a change of a licence whose allowance was `before`.
    fn change_allowance(&mut self, licence: &Licence, before: u64) {
        let sum = self.allowances.entry(licence.tenant.clone()).or_default();
        *sum = *sum + u128::from(licence.allowance()) - u128::from(before);
    }

    fn add_licence(&mut self, id: LicenceId, licence: &Licence, wall_ms: u64) {
        self.change_allowance(licence, 0);
        match licence.key {
            Some(key) => self.by_key.insert(key, id),
            None => self.built_in.insert(licence.tenant.clone(), id),
        };
        self.deleted
            .extend(licence.deleted.iter().map(|key| key.hash));
        if let Some(expires_ms) = licence.expires_ms
            && licence.status(wall_ms).is_active()
        {
            self.expiries.insert((expires_ms, id.0), ());
        }
    }
}
