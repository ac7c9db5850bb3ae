//! Lookup indexes of licences and API keys. Derived from their records.

use std::collections::{BTreeMap, BTreeSet};

use crate::collections::{ChunkedMap, CowMap};
use crate::ids::{KeyHash, KeyId, LicenceId};
use crate::key_terms::KeyTerms;
use crate::licence::{ApiKey, Licence};
use crate::names::TenantId;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Index {
    pub(super) keys: BTreeMap<KeyId, KnownKey>,
    /// Licence ids by the hash of their licence key. Built-in licences have no such key.
    pub(super) by_key: BTreeMap<KeyHash, LicenceId>,
    /// Each tenant's built-in licence, which owns the API keys from the node configuration.
    pub(super) built_in: BTreeMap<TenantId, LicenceId>,
    /// The API keys of each licence, in ascending order.
    pub(super) keys_of: BTreeMap<LicenceId, Vec<KeyId>>,
    /// The sum of [`Licence::allowance`] over the licences of each tenant.
    pub(super) allowances: BTreeMap<TenantId, u128>,
    /// Hashes of deleted API keys, so that the node configuration cannot add them again.
    pub(super) deleted: BTreeSet<KeyHash>,
    /// Active licences with an expiry date, as pairs of expiry and id.
    pub(super) expiries: ChunkedMap<()>,
    /// API keys with an expiry date, as pairs of expiry and id.
    pub(super) key_expiries: ChunkedMap<()>,
}

/// The cached fields of an API key that are needed to authenticate a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct KnownKey {
    pub(super) hash: KeyHash,
    pub(super) licence: LicenceId,
    pub(super) used_ms: Option<u64>,
    pub(super) has_terms: bool,
}

impl Index {
    pub(super) fn of(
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

    pub(super) fn add_key(
        &mut self,
        hash: KeyHash,
        key: &ApiKey,
        terms: Option<&KeyTerms>,
        wall_ms: u64,
    ) {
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

    pub(super) fn remove_key(&mut self, id: KeyId) -> Option<KnownKey> {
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
    pub(super) fn change_allowance(&mut self, licence: &Licence, before: u64) {
        let sum = self.allowances.entry(licence.tenant.clone()).or_default();
        *sum = *sum + u128::from(licence.allowance()) - u128::from(before);
    }

    pub(super) fn add_licence(&mut self, id: LicenceId, licence: &Licence, wall_ms: u64) {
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
