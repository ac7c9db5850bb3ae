//! Creation and deletion of API keys.

use std::sync::Arc;

use super::Accounts;
use crate::ids::{KeyHash, KeyId, LicenceId};
use crate::key_terms::KeyTerms;
use crate::licence::ApiKey;
use crate::limits::{API_KEYS_MAX, API_KEYS_PER_LICENCE_MAX};
use crate::names::TenantId;
use crate::outcome::{Limit, Refusal, RevokeReason};
use crate::state::tenant_usage::has_room;

/// The id of a deleted API key, and the reason that its waiting requests get.
pub(crate) type DeletedKey = (KeyId, RevokeReason);

impl Accounts {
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
            // 256 random bits do not collide: the key of another licence was sent as a new one.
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
    pub(super) fn insert_key(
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
}
