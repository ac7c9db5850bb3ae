//! Licences, their API keys, and their usage.

use super::changed::Changed;
use crate::collections::{CowMap, HashKey};
use crate::ensure::ensure;
use crate::ids::{KeyHash, KeyId, LicenceId};
use crate::key_set::KeySet;
use crate::key_terms::{KeyTerms, Permission, Permissions};
use crate::licence::{ApiKey, ApiKeyView, FoundKey, FoundLicence, Licence, LicenceView};
use crate::limits::{
    API_KEYS_MAX, API_KEYS_PER_LICENCE_MAX, LAST_USE_INTERVAL_MS, LICENCES_MAX,
    REQUEST_RECORDS_MIN, REQUEST_RECORDS_PER_ATTEMPT,
};
use crate::metering::Bill;
use crate::names::{Key, TenantId};
use crate::outcome::{Missing, Refusal};
use crate::trust_rule::TrustRules;

mod index;
mod keys;
mod licences;
pub(crate) mod revocations;
mod trust_rules;

use index::Index;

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
        // Recorded rarely: each change is a record for the next checkpoint.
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
}
